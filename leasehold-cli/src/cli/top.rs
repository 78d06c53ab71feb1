//! Arguments of `top`.

use clap::Args;

pub(super) const EXAMPLES: &str = "Examples:
  # Watch all locks
  leasehold top";

/// Show held locks in a live, interactive view
#[derive(Debug, Args)]
pub(crate) struct Top {}
