//! Checks the record of local store format 1 in both directions. See `docs/compatibility.md`.

use serde_json::json;

use super::file::Record;

/// A released client shares these files and rejects unknown fields, so reading the old names
/// through an alias is not enough.
#[test]
fn a_record_is_read_and_written_with_the_released_names() {
    let released = json!({
        "boot": "b",
        "state": { "keys": {
            "string": { "value": { "text": "1" }, "expires": 5 },
            "hash": { "value": { "hash": { "field": "1" } } },
            "list": { "value": { "list": ["item"] } },
            "sorted set": { "value": { "sorted": { "member": 7 } } },
        } },
        "waiters": { "channel": ["1-0.sock"] },
    });
    let record: Record = serde_json::from_value(released.clone()).expect("a format 1 record");
    assert_eq!(json!(record), released);
}
