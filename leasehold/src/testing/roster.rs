//! What tests need to know of the roster.

use crate::model::roster::roster_key;
use crate::store::redis::{HAS_OPENED_SCRIPT, ROSTER_SCRIPT};

/// Opens an era that ends with the server's process, as one that a client has started does.
const OPEN_ERA: &str = "local info = redis.pcall('info', 'server') \
    local run_id = type(info) == 'string' and string.match(info, 'run_id:%w*[1-9a-f]%w*') or '' \
    redis.call('hset', KEYS[1], 'open', '0', 'state', 'era_id=0 ' .. string.gsub(run_id, ':', '='))";

/// Returns the commands after which a new server has an open era for clients without a prefix. The first
/// era of any other prefix then needs no floor. `tag` follows the key.
#[must_use]
pub fn open_era_commands(tag: &str) -> [Vec<String>; 2] {
    let load = ["SCRIPT", "LOAD", HAS_OPENED_SCRIPT];
    let open = ["EVAL", OPEN_ERA, "1", &(roster_key("") + tag)];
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
