//! Checks for servers that can grant one lock twice by design.

use super::probe::{Role, ServerInfo};
use super::scripts::Race;
use crate::model::{Finding, Severity, Topic};

const GARNET_FIX: &str = "start Garnet with --lua-transaction-mode; cost: a restart, and every \
                          script of its users then locks its keys";

/// `race` is `None` if the server stores no locks, or if another finding explains why no script can
/// write to it.
pub(super) fn findings(server: &ServerInfo, race: Option<&Race>) -> Vec<Finding> {
    let all = [
        active_active(server),
        last_writer_wins(server),
        race.and_then(|race| atomicity(server, race)),
    ];
    all.into_iter().flatten().collect()
}

fn active_active(server: &ServerInfo) -> Option<Finding> {
    // KeyDB reports the master role until it is told which server to replicate.
    let is_keydb =
        server.role == Role::ActiveReplica || server.setting("active-replica") == Some("yes");
    let is_crdb = ["crdt_config_version", "crdt_replid"]
        .iter()
        .any(|field| server.field(field).is_some());
    let (seen, fix) = if is_keydb {
        (
            "the server is a KeyDB active replica, so several servers accept writes",
            "keep locks on another server, with active-replica and multi-master set to no; cost: \
             all clients then depend on that one master",
        )
    } else if is_crdb {
        (
            "the database is Active-Active (CRDB), so each of its instances accepts writes",
            "keep locks in a database that is not Active-Active, and connect all clients to it; \
             cost: all clients then depend on that database's region",
        )
    } else {
        return None;
    };
    let why = "clients of different servers can hold the same lock, because writes are merged only \
               afterwards";
    Some(
        Finding::new(
            "active_active",
            Severity::Warning,
            Topic::Exclusion,
            seen,
            why,
        )
        .with_fix(fix),
    )
}

/// Upstash documents this behavior. No command reveals it.
fn last_writer_wins(server: &ServerInfo) -> Option<Finding> {
    server.field("upstash_version")?;
    let seen = "the server is Upstash, which resolves conflicting writes by last-writer-wins";
    let why = "during a failover or a network partition, two clients can hold the same lock";
    let fix = "use these locks only to avoid duplicate work, or keep them on a server with a \
               single master; cost: all clients then depend on that master";
    Some(
        Finding::new(
            "last_writer_wins",
            Severity::Warning,
            Topic::Exclusion,
            seen,
            why,
        )
        .with_fix(fix),
    )
}

fn atomicity(server: &ServerInfo, race: &Race) -> Option<Finding> {
    let is_garnet = server.field("garnet_version").is_some();
    let why = "without atomic scripts, clients that acquire a lock at the same time can all get it";
    let (code, severity, topic, seen, fix) = match race {
        Race::Interleaved => (
            "scripts_not_atomic",
            Severity::Error,
            Topic::Exclusion,
            "scripts are not atomic: one script saw another change its key".to_owned(),
            if is_garnet {
                GARNET_FIX
            } else {
                "keep locks on Redis or Valkey, or make the server run scripts atomically; cost: \
                 an atomic script delays the requests of the server's other users"
            },
        ),
        Race::Isolated | Race::Failed(_) if is_garnet => (
            "scripts_may_not_be_atomic",
            Severity::Note,
            Topic::Exclusion,
            "no scripts overlapped in this check, but Garnet's are not atomic by default"
                .to_owned(),
            GARNET_FIX,
        ),
        Race::Isolated => return None,
        Race::Failed(reason) => (
            "atomicity_unchecked",
            Severity::Note,
            Topic::Unseen,
            format!("cannot check that scripts are atomic: {reason}"),
            "check again as a user who may run GET, SET and DEL, or consult the server's \
             documentation",
        ),
    };
    Some(Finding::new(code, severity, topic, seen, why).with_fix(fix))
}
