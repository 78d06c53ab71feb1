//! Releasing holds: for a caller, in the background, and when a client closes.

pub(super) mod background;
pub(super) mod delayed;
pub(super) mod hand_off;
pub(super) mod owned_hold;
pub(super) mod send;
