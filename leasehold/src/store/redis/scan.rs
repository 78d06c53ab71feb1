//! Finds the keys of locks with `SCAN`.

use redis::Value;

use super::topology::Topology;
use super::{error, reply};
use crate::error::{Error, Result};
use crate::model::{Name, Timestamp};
use crate::store::{RequestOptions, glob};

/// The `COUNT` of each `SCAN`.
const PAGE_SIZE: u32 = 500;

/// Returns the names that match `pattern` and may be locks. A name can appear twice.
pub(super) async fn names(
    topology: &Topology,
    pattern: &str,
    deadline: Timestamp,
) -> Result<Vec<String>> {
    if !pattern.contains(['*', '?']) {
        return Ok(vec![pattern.to_owned()]);
    }
    let mut names = scan(topology, "hash", pattern, deadline).await?;
    // A permit semaphore's own key is a plain number. Only its set of permits identifies it.
    let permit_sets = scan(topology, "zset", "*:timeout", deadline).await?;
    let semaphores = permit_sets.iter().flat_map(|key| Name::of_permits(key));
    names.extend(semaphores.filter(|name| glob(pattern, name)));
    Ok(names)
}

/// Returns the keys of type `key_type` that match `pattern`, from every master.
async fn scan(
    topology: &Topology,
    key_type: &str,
    pattern: &str,
    deadline: Timestamp,
) -> Result<Vec<String>> {
    let mut found = vec![];
    for session in topology.sessions(&RequestOptions::new(deadline)).await? {
        let mut cursor = "0".to_owned();
        loop {
            let mut scan = redis::cmd("SCAN");
            scan.arg(&cursor).arg("MATCH").arg(server_pattern(pattern));
            scan.arg("TYPE").arg(key_type).arg("COUNT").arg(PAGE_SIZE);
            let keys;
            (cursor, keys) = parse_page(session.connection.send(scan, deadline).await?)?;
            found.extend(keys.into_iter().filter(|key| glob(pattern, key)));
            if cursor == "0" {
                break;
            }
        }
    }
    Ok(found)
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
fn parse_page(page: Value) -> Result<(String, Vec<String>)> {
    let items = match page {
        Value::Array(items) => items,
        Value::ServerError(error) => return Err(error::classify(&error, "").error),
        other => return Err(Error::protocol(format!("SCAN returned {other:?}"))),
    };
    let [cursor, Value::Array(keys)] = items.as_slice() else {
        return Err(Error::protocol(
            "SCAN did not return a cursor and an array of keys",
        ));
    };
    // A key that is not valid UTF-8 cannot be a lock name.
    let name = |key: &Value| match key {
        Value::BulkString(bytes) => String::from_utf8(bytes.clone()).ok(),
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
