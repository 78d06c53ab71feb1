//! Opens the holder records and the binary value that 0.1.1 stored through
//! `write_holder_records.sh`.

use leasehold::Client;
use leasehold_test::{Server, long_timeouts};

use super::fixture::Fixture;

const FIXTURE: Fixture = Fixture {
    directory: "holder_records_v1",
    boot_id: "867deb20-f9da-4d43-96ee-a4da5aaad578",
    dates: &[],
};
/// The local store escapes each of these bytes but the letter and the digits.
pub(super) const BINARY: &[u8] = b"a\0%41\xff\n";
const ID: &str = "2d0be0d9-94be-4544-bb6d-520000000000:1";

async fn assert_readable(client: Client) {
    for name in ["once", "twice", "{tag}:once", "{tag}:twice"] {
        // An orderly release deletes the record.
        for was_abandoned in [true, false] {
            let guard = client.value_mutex(name).try_lock().await.unwrap();
            assert_eq!(guard.was_abandoned(), was_abandoned, "{name}");
            guard.release().await.unwrap();
        }
    }
    let guard = client.value_mutex("binary").lock().await.unwrap();
    assert_eq!(guard.value().unwrap(), BINARY);
    assert!(!guard.was_abandoned());
}

#[tokio::test]
async fn holder_records_and_a_binary_value_in_a_local_store_are_readable() {
    for store in [FIXTURE.in_same_boot(), FIXTURE.after_reboot()] {
        assert_readable(store.connect().await).await;
    }
}

#[tokio::test]
async fn holder_records_and_a_binary_value_on_a_server_are_readable() {
    let server = Server::start().await;
    for (key, abandoned) in [
        ("{once}:leasehold_holder", "0"),
        ("{twice}:leasehold_holder", "1"),
        ("{tag}:once:tagged_leasehold_holder", "0"),
        ("{tag}:twice:tagged_leasehold_holder", "1"),
    ] {
        let record = ["HSET", key, "hold", ID, "abandoned", abandoned];
        server.query::<()>(&record).await;
    }
    redis::cmd("HSET")
        .arg(&["{binary}:leasehold_value", "request", ID, "value"])
        .arg(BINARY)
        .exec_async(&mut server.connection().await)
        .await
        .unwrap();
    assert_readable(long_timeouts().connect(&server.url()).await.unwrap()).await;
}
