//! The options of flock(1).
