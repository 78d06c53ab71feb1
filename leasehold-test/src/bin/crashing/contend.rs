//! Contends with other processes, and panics if it shares or loses a valid lock.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use leasehold::guard::{Guard, Side};
use leasehold::{Client, Error, Loss, Wire};
use leasehold_test::Random;
use rustix::fs::{FlockOperation, fcntl_lock};

/// A failover can undo a release, which blocks a lock for this long.
const TTL: Duration = Duration::from_secs(4);

/// Prints `working` once. Appends the name of each lock that it forgets to `dir/forgotten`.
pub(crate) async fn forever(client: &Client, dir: &Path) -> ! {
    // The test may kill this process before it can exit.
    let violation = dir.join("violation");
    std::panic::set_hook(Box::new(move |panic| {
        let _ = std::fs::write(&violation, panic.to_string());
        eprintln!("{panic}");
    }));
    let open = |name: &str| {
        let mut options = File::options();
        options.read(true).append(true).create(true);
        options.open(dir.join(name)).unwrap()
    };
    let unique = uuid::Uuid::new_v4();
    let own = client
        .mutex(&format!("own:{{lock}}:{unique}"))
        .lock()
        .await
        .unwrap();
    let mut random = Random::fixed(std::process::id().into());
    let mutex = |name| client.mutex(name).ttl(TTL);
    let plain = mutex("plain{lock}").wire(Wire::Plain);
    let fair = client.fair_mutex("fair{lock}").ttl(TTL);
    let rw_lock = client.rw_lock("rw{lock}").ttl(TTL);
    let permits = client.permit_semaphore("permits{lock}").size(1).ttl(TTL);
    for round in 0_u64.. {
        match random.between(0, 7) {
            0 => work(mutex("mutex{lock}").lock().await, open, false).await,
            1 => work(plain.lock().await, open, false).await,
            2 => work(fair.lock().await, open, false).await,
            3 => work(rw_lock.read().await, open, true).await,
            4 => work(rw_lock.write().await, open, false).await,
            5 => work(permits.acquire().await, open, false).await,
            _ => {
                let name = format!("forgotten:{{lock}}:{unique}:{round}");
                drop(client.mutex(&name).lock().await.unwrap().forget());
                open("forgotten")
                    .write_all(format!("{name}\n").as_bytes())
                    .unwrap();
            }
        }
        assert_eq!(own.lease().loss(), None);
        if round == 0 {
            println!("working");
        }
    }
    unreachable!("the test kills this process")
}

/// Takes the same lock on a file, which the kernel releases if this process dies.
async fn work<S: Side>(
    guard: Result<Guard<S>, Error>,
    open: impl Fn(&str) -> File,
    is_shared: bool,
) {
    let guard = guard.unwrap();
    let lease = guard.lease();
    if lease.remaining() > TTL / 2 {
        let file = open(guard.name());
        let operation = if is_shared {
            FlockOperation::NonBlockingLockShared
        } else {
            FlockOperation::NonBlockingLockExclusive
        };
        assert!(
            fcntl_lock(&file, operation).is_ok(),
            "{} has two holders",
            guard.name()
        );
        tokio::time::sleep(Duration::from_millis(3)).await;
    }
    let expiry = tokio::time::Instant::now() + lease.remaining();
    assert!(matches!(lease.loss(), None | Some(Loss::Expired)));
    if let Err(Error::Lost(reason)) = guard.release().await {
        assert!(
            tokio::time::Instant::now() >= expiry,
            "a valid lock was freed: {reason}"
        );
    }
}
