//! What tests need to know of the roster.

use crate::model::roster::roster_key;
use crate::store::redis::{HAS_OPENED_SCRIPT, ROSTER_SCRIPT};

/// Returns the commands after which a new server has an open era for clients without a prefix. The first
/// era of any other prefix then needs no floor. `tag` follows the key.
#[must_use]
pub fn open_era_commands(tag: &str) -> [Vec<String>; 2] {
    let load = ["SCRIPT", "LOAD", HAS_OPENED_SCRIPT];
    let open = [
        "HSET",
        &(roster_key("") + tag),
        "open",
        "0",
        "state",
        "era_id=0",
    ];
    [
        load.map(str::to_owned).into(),
        open.map(str::to_owned).into(),
    ]
}

/// Returns the script that an active client runs every second.
#[must_use]
pub fn roster_script() -> &'static str {
    ROSTER_SCRIPT
}
