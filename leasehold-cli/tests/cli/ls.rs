//! `leasehold ls` on a large database.
