//! The server denies `WAIT` after it has executed a request.

use leasehold_sim::{Client, Error, OptionalExtension};

use super::support::{App, secs};
use crate::world::deployment::{Deployment, Topology};
use crate::world::runner::simulate;

#[test]
fn only_a_commit_has_an_unknown_outcome_and_nothing_is_applied_twice() {
    simulate(async {
        let servers = Deployment::start(Topology::HostList, "").await;
        let server = servers.servers()[0];
        let app = App::connect(Client::builder().replicas(1), &server.url()).await;
        let guard = app.client.value_mutex("lock:value").lock().await.unwrap();
        let semaphore = app.client.counting_semaphore("semaphore");
        semaphore.try_set_permits(5).await.unwrap();
        let () = server.query(&["ACL", "SETUSER", "default", "-wait"]).await;

        for error in [
            app.client
                .mutex("lock:a")
                .try_lock()
                .await
                .optional()
                .unwrap_err(),
            semaphore.add_permits(-1).await.unwrap_err(),
            app.client.job("job", secs(60)).reset().await.unwrap_err(),
        ] {
            assert!(matches!(error, Error::Refused(_)), "{error}");
            assert!(!error.is_retryable(), "{error}");
        }
        assert_eq!(server.query::<u32>(&["GET", "semaphore"]).await, 4);
        let error = guard.commit(vec![1]).await.unwrap_err();
        assert!(error.outcome_is_unknown(), "{error}");
    });
}
