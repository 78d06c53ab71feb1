//! `leasehold leader` and `leasehold elect`.
