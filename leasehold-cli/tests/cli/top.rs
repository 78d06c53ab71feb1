//! `leasehold top` in a pseudo-terminal.
