//! Format 1 of the recovery file.
//!
//! A file is valid only at its own inode, so the snapshot is a function that writes one.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use leasehold::{HoldId, Wire};
use leasehold_test::{LONG, Server, long_timeouts};

fn line(header: &str, json: &str) -> String {
    let rest = format!(" {json:246}\n");
    let checksum = crc32fast::hash(format!("{header}{rest}").as_bytes());
    format!("{checksum:08x}{rest}")
}

/// Each lock is named after its kind. `edit` replaces a text in the header.
fn contents(path: &Path, edit: [&str; 2], holds: &[(&str, &HoldId)]) -> String {
    let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
    let file = fs::metadata(path).unwrap();
    let created = file
        .created()
        .map(|time| time.duration_since(UNIX_EPOCH).unwrap());
    let place = format!(
        r#"{{"boot_id":"{}","device":{},"inode":{},"created_ns":{}}}"#,
        boot_id.trim(),
        file.dev(),
        file.ino(),
        created.map_or_else(|_| "null".to_owned(), |time| time.as_nanos().to_string()),
    );
    let header = format!(r#"{{"version":1,"delay_ms":7,"place":{place}}}"#);
    let header = line("", &header.replace(edit[0], edit[1]));
    let slots = holds.iter().map(|(kind, hold)| {
        let identity = format!(r#""kind":"{kind}","name":"app:{kind}","hold":"{hold}""#);
        let intent = *kind == "write";
        line(
            &header,
            &format!(r#"{{{identity},"ttl_ms":600000,"intent":{intent}}}"#),
        )
    });
    format!("{header}{}", String::from_iter(slots))
}

#[tokio::test]
async fn format_1_is_written_and_read() {
    let (server, dir) = (Server::start().await, tempfile::tempdir().unwrap());
    let address = format!("127.0.0.1:{}/3", server.port());
    let builder = long_timeouts()
        .prefix("app:")
        .ttl(LONG)
        .recovery_dir(dir.path());
    let builder = builder.recovery_delay(Duration::from_millis(7));
    let client = builder
        .connect(&format!("redis://{address}"))
        .await
        .unwrap();
    let mutex = client.mutex("mutex").lock().await.unwrap();
    let plain = client
        .mutex("plain")
        .wire(Wire::Plain)
        .lock()
        .await
        .unwrap();
    let fair = client.fair_mutex("fair").lock().await.unwrap();
    let read = client.rw_lock("read").read().await.unwrap();
    let write = client
        .rw_lock("write")
        .prefer_writers()
        .write()
        .await
        .unwrap();
    let permits = client
        .permit_semaphore("permits")
        .size(2)
        .acquire_many(2)
        .await
        .unwrap();
    let holds = [
        ("mutex", mutex.hold_id()),
        ("plain", plain.hold_id()),
        ("fair", fair.hold_id()),
        ("read", read.hold_id()),
        ("write", write.hold_id()),
        ("permits", permits.hold_id()),
    ];

    let store = crc32fast::hash(address.as_bytes());
    let path = |client: &str| dir.path().join(format!("{store:08x}-{client}.holds"));
    let own = path(&mutex.hold_id().as_str()[..36]);
    assert_eq!(
        fs::read_to_string(&own).unwrap(),
        contents(&own, ["", ""], &holds)
    );

    for (edit, recovered) in [
        (["version\":1", "version\":2"], 0),
        (["boot_id\":\"", "boot_id\":\"1"], 0),
        (["device\":", "device\":1"], 0),
        (["inode\":", "inode\":1"], 0),
        (["created_ns\":", "created_ns\":1"], 0),
        (["", ""], 6),
    ] {
        let (unfinished, dead) = (dir.path().join("unfinished"), path("dead"));
        File::create(&unfinished).unwrap();
        fs::write(&unfinished, contents(&unfinished, edit, &holds)).unwrap();
        fs::rename(unfinished, dead).unwrap();
        assert_eq!(client.recover().await.unwrap(), recovered);
    }
}
