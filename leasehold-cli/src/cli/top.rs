//! Arguments of `top`.

use std::time::Duration;

use clap::Args;
use clap::builder::RangedU64ValueParser;

use super::values::duration;

pub(super) const EXAMPLES: &str = "Examples:
  # Watch all locks
  leasehold top

  # Watch the order locks of a large database, with a scan every 30 seconds
  leasehold top 'lock:order:*' --interval 30s";

#[derive(Debug, Args)]
pub(crate) struct Top {
    /// Glob pattern for lock names
    ///
    /// Use * to match any string and ? to match one character.
    #[arg(default_value = "*")]
    pub(crate) pattern: String,

    /// Time between scans
    ///
    /// Must be at least 100ms. A scan of a large database can take longer than this.
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = interval)]
    pub(crate) interval: Duration,

    /// Maximum number of locks
    ///
    /// Further locks are omitted, as are those that exceed about 128 MB in total. The screen then
    /// shows that the list is truncated.
    #[arg(long, value_name = "N", default_value_t = 50_000)]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(1..=1_000_000))]
    pub(crate) limit: usize,

    /// Include locks in the plain key format (SET NX PX)
    ///
    /// This reads the start of every string that matches the pattern, so give a pattern on a large
    /// server. It finds only the locks that Leasehold has acquired.
    #[arg(long)]
    pub(crate) plain: bool,
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = duration(text)?;
    if interval < Duration::from_millis(100) {
        return Err("must be at least 100ms".to_owned());
    }
    Ok(interval)
}
