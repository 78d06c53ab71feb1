//! What a hold is: its kind, the request for it, and its identity.

pub(super) mod hold;
pub(super) mod kind;
pub(super) mod reply_flag;
pub(super) mod request;
pub(super) mod value;
