//! `leasehold` as PID 1.
