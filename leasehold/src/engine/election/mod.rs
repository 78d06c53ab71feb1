//! Leader election: campaigning, and observing the current leader.

mod campaign;
pub(super) mod observer;
pub(crate) mod succession;

pub(crate) use campaign::{Elected, Publisher, campaign, campaign_through_outages};
