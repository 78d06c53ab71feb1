//! `--quiet` and `--once-per`.
