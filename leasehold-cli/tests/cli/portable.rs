//! The portable process control, which macOS uses.
