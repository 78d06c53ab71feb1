//! Opens the manually written value that 0.1.3 stored through `write_manual_value.sh`.

use leasehold::Client;
use leasehold_test::{Server, long_timeouts};

use super::fixture::Fixture;

const FIXTURE: Fixture = Fixture {
    directory: "manual_value_v1",
    boot_id: "db0466ea-f9a8-4e98-9f69-69e2bbc531d7",
    dates: &[],
};

async fn assert_value_can_be_read_and_replaced(client: &Client) {
    let mutex = client.value_mutex("manual");
    assert_eq!(mutex.get().await.unwrap().unwrap(), b"committed");
    let mut guard = mutex.lock().await.unwrap();
    guard.store(b"next".into()).await.unwrap();
    assert_eq!(mutex.get().await.unwrap().unwrap(), b"next");
}

#[tokio::test]
async fn a_manual_value_in_a_local_store_is_readable() {
    for store in [FIXTURE.in_same_boot(), FIXTURE.after_reboot()] {
        assert_value_can_be_read_and_replaced(&store.connect().await).await;
    }
}

#[tokio::test]
async fn a_manual_value_on_a_server_is_readable() {
    let server = Server::start().await;
    let key = "{manual}:leasehold_value";
    let request = "099a6309-bbc1-42cc-be4f-dd0000000000:02";
    let record = ["HSET", key, "request", request, "value", "committed"];
    server.query::<()>(&record).await;
    let client = long_timeouts().connect(&server.url()).await.unwrap();
    assert_value_can_be_read_and_replaced(&client).await;
}
