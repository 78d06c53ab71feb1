//! Names a RedLock's servers in messages.

use crate::engine::state::Engine;
use crate::store::url::{Target, host_list};

/// Returns the address of the client's server. It omits the user name, which may be a misplaced
/// password.
pub(crate) fn address(engine: &Engine) -> String {
    let label = || engine.shared.store.label().to_owned();
    let Some(url) = &engine.store_identity.url else {
        return label();
    };
    let address = match &url.target {
        Target::Local(_) | Target::Memory(_) => label(),
        Target::Socket(path) => path.display().to_string(),
        Target::Hosts(hosts) | Target::Cluster(hosts) => host_list(hosts),
        Target::Sentinels(hosts, service) => format!("{}/{service}", host_list(hosts)),
    };
    match url.database() {
        0 => address,
        database => format!("{address}/{database}"),
    }
}
