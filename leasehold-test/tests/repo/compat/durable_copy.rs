//! Opens the durable copy that 0.2.0 stored through `write_durable_copy.sh`, and the same jobs on a server.

use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::process::Command;

use leasehold::{Calendar, Client, Job};
use leasehold_test::{Server, assert_busy, isolated_with_mounts, long_timeouts};

const UNSTARTED_RUN: &str = concat!(
    "8052f473-0db0-4090-8df0-750000000000:2685060056044946829 ",
    r#"{"period_start":0,"period_end":3153600000000,"attempt":1,"host":"fixture","#,
    r#""started":1799514962134,"ended":1799514962152,"outcome":"failed","exit_code":127,"#,
    r#""message":"cannot start the command","interrupted":true,"unstarted":true,"local":{"#,
    r#""zone":"UTC","start":"1970-01-01T00:00:00","end":"2069-12-07T00:00:00"}}"#
);

fn job(client: &Client, name: &str) -> Job {
    client.calendar_job(name, Calendar::days(36_500, "UTC").unwrap())
}

async fn assert_unstarted_job_is_due(client: &Client) {
    let job = job(client, "unstarted");
    assert!(job.status().await.unwrap().last_run.unwrap().is_unstarted());
    let (run, _guard) = job.try_start().await.unwrap();
    assert_eq!(run.attempt(), 1);
}

#[tokio::test]
async fn a_durable_copy_is_readable_after_a_reboot() {
    isolated_with_mounts(async {
        for path in ["/run", "/var/tmp"] {
            let mount = Command::new("mount")
                .args(["-t", "tmpfs", "tmpfs", path])
                .status();
            assert!(mount.unwrap().success());
        }
        fs::create_dir("/run/lock").unwrap();
        let copy = Path::new("/var/tmp/leasehold-0");
        fs::DirBuilder::new().mode(0o700).create(copy).unwrap();
        let fixture = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/tests/repo/compat/durable_copy_v1"
        );
        for file in fs::read_dir(fixture).unwrap().map(Result::unwrap) {
            fs::copy(file.path(), copy.join(file.file_name())).unwrap();
        }

        let client = Client::connect("local:/run/lock/leasehold-0")
            .await
            .unwrap();
        assert_eq!(client.counter("counter").load().await.unwrap(), 7);
        let value = client.value_mutex("value").get().await.unwrap();
        assert_eq!(value.unwrap(), b"kept");
        assert_busy!(job(&client, "succeeded").try_start().await);
        assert_unstarted_job_is_due(&client).await;
    })
    .await;
}

#[tokio::test]
async fn an_unstarted_run_and_a_reset_on_a_server_are_readable() {
    let server = Server::start().await;
    for command in [
        &["SET", "{unstarted}:leasehold_job", "3153600000000"][..],
        &["HSET", "{unstarted}:leasehold_runs", "last", UNSTARTED_RUN],
        &["SET", "{reset}:leasehold_job", "-1", "PX", "86400000"],
    ] {
        server.query::<()>(command).await;
    }
    let client = long_timeouts().connect(&server.url()).await.unwrap();
    assert_unstarted_job_is_due(&client).await;
    let reset = job(&client, "reset");
    assert_eq!(reset.claimed_until().await.unwrap(), None);
    let _run = reset.try_start().await.unwrap();
}
