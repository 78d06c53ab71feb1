//! Finds the keys of locks and jobs with `SCAN`.

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::future::try_join3;

use super::connect::identity::Identity;
use super::error;
use super::io::lanes::Priority;
use super::reply;
use super::resp::{Value, cmd};
use super::session::state::Session;
use super::topology::router::Topology;
use crate::error::{Error, Refusal, Result, excerpt};
use crate::model::{ClientId, HoldId, Name, Timestamp};
use crate::store::RequestOptions;
use crate::store::join::{join_all, try_join_all};
use crate::store::scan::{Cursor, KeyPage, MasterCursors, Masters, PAGE_SIZE, Sought};
use crate::telemetry::config_warning;

/// The cursor with which a `SCAN` starts and ends.
const START: &str = "0";

/// Ends a scan that takes longer than its connections last.
const MAX_CONNECTIONS_PER_MASTER: usize = 8;

/// Scans the next page of the first master whose scan is not complete.
///
/// A `SCAN` cursor is valid only for the server process that returned it. Cursors are therefore
/// kept by connection, so that a master is scanned from the start after a restart or a failover.
pub(crate) async fn page(
    topology: &Topology,
    sought: Sought,
    pattern: &str,
    cursor: &Cursor,
    deadline: Timestamp,
) -> Result<KeyPage> {
    if !pattern.contains(['*', '?']) {
        return Ok(KeyPage::only(vec![pattern.to_owned()]));
    }
    let mut masters = match cursor {
        Cursor::Masters(Masters::At(masters)) => masters.clone(),
        Cursor::Start | Cursor::Files(..) | Cursor::Masters(Masters::Abandoned) => HashMap::new(),
    };
    let sessions = topology.sessions(&RequestOptions::new(deadline)).await?;
    if sessions.is_empty() {
        topology.mark_stale();
        return Err(Error::unavailable(
            "no cluster slot has a master; check that the URL lists a node of the cluster",
        ));
    }
    if masters.is_empty() && !topology.has_all_slots() {
        config_warning("some cluster slots have no master, so the list may be incomplete");
    }
    let Some(session) = first_incomplete(&sessions, &masters) else {
        return Ok(KeyPage::only(vec![]));
    };
    if masters.len() > MAX_CONNECTIONS_PER_MASTER * sessions.len() {
        return Ok(KeyPage {
            next: Some(Cursor::Masters(Masters::Abandoned)),
            ..KeyPage::only(vec![])
        });
    }
    if session.connection.capabilities.identity == Identity::Proxy {
        // Its reply would not show that a shard is missing.
        return Err(Error::Refused(Refusal::ScriptsDisabled(
            "a proxy may send SCAN to only some of its shards, so the list could be incomplete; \
             connect to each shard directly"
                .to_owned(),
        )));
    }
    let id = session.connection.id;
    let is_needed = match sought {
        Sought::Locks => [true, true, false],
        Sought::LocksAndStrings => [true, true, true],
        Sought::Jobs => [true, false, true],
    };
    let start = || is_needed.map(|is_needed| is_needed.then(|| START.to_owned()));
    let [hashes, sets, strings] = masters.remove(&id).unwrap_or_else(start);
    // Filtered scans in one round trip cost less than inspecting every key of an unfiltered one.
    let ((hashes, mut names), (sets, set_keys), (strings, string_keys)) = try_join3(
        scan(session, hashes, "hash", pattern, deadline),
        // A permit semaphore's own key is a plain number. Only its set of permits identifies it.
        scan(session, sets, "zset", "*:timeout", deadline),
        scan(session, strings, "string", pattern, deadline),
    )
    .await?;
    names.extend(set_keys.iter().flat_map(|key| Name::of_permits(key)));
    names.extend(match sought {
        Sought::LocksAndStrings => possible_locks(session, string_keys, deadline).await?,
        Sought::Locks | Sought::Jobs => string_keys,
    });
    let scanned = hashes.as_ref().map_or(names.len(), |_| PAGE_SIZE);
    masters.insert(id, [hashes, sets, strings]);
    let has_more = first_incomplete(&sessions, &masters).is_some();
    Ok(KeyPage {
        names,
        scanned,
        next: has_more.then_some(Cursor::Masters(Masters::At(masters))),
    })
}

fn first_incomplete<'a>(
    sessions: &'a [Arc<Session>],
    masters: &HashMap<u64, MasterCursors>,
) -> Option<&'a Arc<Session>> {
    sessions
        .iter()
        .find(|session| masters.get(&session.connection.id) != Some(&[None, None, None]))
}

/// Returns the next cursor, and the keys at `cursor` that have `key_type` and may match `pattern`.
async fn scan(
    session: &Session,
    cursor: Option<String>,
    key_type: &str,
    pattern: &str,
    deadline: Timestamp,
) -> Result<(Option<String>, Vec<String>)> {
    let Some(cursor) = cursor else {
        return Ok((None, vec![]));
    };
    let mut scan = cmd(&["SCAN"]);
    scan.arg(cursor).arg("MATCH").arg(server_pattern(pattern));
    scan.arg("TYPE")
        .arg(key_type)
        .arg("COUNT")
        .number(PAGE_SIZE);
    let (next, keys) = parse_page(
        session
            .connection
            .send(&scan, Priority::Normal, deadline)
            .await?,
    )?;
    let (mut names, mut binary) = (vec![], vec![]);
    for key in keys {
        match String::from_utf8(key) {
            Ok(name) => names.push(name),
            Err(error) if key_type == "hash" => binary.push(error.into_bytes()),
            Err(_) => {}
        }
    }
    join_all(
        binary
            .iter()
            .map(|key| warn_if_lock(session, key, deadline))
            .collect(),
    )
    .await;
    Ok(((next != START).then_some(next), names))
}

/// Omits the strings that do not start with the ID of a Leasehold client. That is nearly all of
/// them, and an inspection would cost a script call and up to a kilobyte for each.
async fn possible_locks(
    session: &Session,
    keys: Vec<String>,
    deadline: Timestamp,
) -> Result<Vec<String>> {
    let check = |key: String| async move {
        let mut read = cmd(&["GETRANGE", &key, "0"]);
        read.number(ClientId::LENGTH - 1);
        let reply = session.connection.send(&read, Priority::Normal, deadline);
        let is_possible = match reply.await? {
            Value::Bytes(start) => ClientId::parse(&start).is_some_and(ClientId::is_leasehold),
            // The inspection follows a redirection, and reports any other error.
            _ => true,
        };
        Ok::<_, Error>(is_possible.then_some(key))
    };
    let keys = try_join_all(keys.into_iter().map(check).collect()).await?;
    Ok(keys.into_iter().flatten().collect())
}

/// Reports another library's lock whose key no `&str` can name.
async fn warn_if_lock(session: &Session, key: &[u8], deadline: Timestamp) {
    let mut scan = cmd(&["HSCAN"]);
    // The pattern keeps an application's values out of the reply.
    scan.arg(key).arg(START).arg("MATCH").arg("????????-*:*");
    let page = session
        .connection
        .send(&scan, Priority::Normal, deadline)
        .await;
    let (_, fields) = page.and_then(parse_page).unwrap_or_default();
    let field = fields.first().map(|field| String::from_utf8_lossy(field));
    if field.is_some_and(|field| HoldId::is_lock_hold(field.trim_end_matches(":write"))) {
        config_warning(&format!(
            "the lock \"{}\" is held but not listed, because its key is not UTF-8; inspect it with \
             redis-cli",
            key.escape_ascii()
        ));
    }
}

/// Returns a Redis pattern that matches at least what `pattern` does. In Redis, `?` matches one
/// byte instead of one character, and brackets are special.
fn server_pattern(pattern: &str) -> String {
    let mut widened = String::with_capacity(pattern.len());
    for character in pattern.chars() {
        match character {
            '?' => widened.push('*'),
            '[' | ']' | '\\' => widened.extend(['\\', character]),
            other => widened.push(other),
        }
    }
    widened
}

/// Returns the next cursor and the keys of a `SCAN` reply.
fn parse_page(page: Value) -> Result<(String, Vec<Vec<u8>>)> {
    let items = match page {
        Value::Array(items) => items,
        Value::ServerError(error) => return Err(error::classify(&error, "").error),
        other => {
            return Err(Error::protocol(format!(
                "SCAN returned {}",
                excerpt(&other)
            )));
        }
    };
    let [cursor, Value::Array(keys)] = items.as_slice() else {
        return Err(Error::protocol(
            "SCAN did not return a cursor and an array of keys",
        ));
    };
    let name = |key: &Value| match key {
        Value::Bytes(bytes) => Some(bytes.clone()),
        _ => None,
    };
    Ok((
        reply::string(cursor),
        keys.iter().filter_map(name).collect(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_star_and_question_mark_are_wildcards() {
        assert_eq!(server_pattern(r"a[b]\*?c"), r"a\[b\]\\**c");
    }
}
