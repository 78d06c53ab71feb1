//! The server denies `WAIT` after it has executed a request.

use leasehold_sim::{Client, Error};

use super::support::{App, secs};
use crate::world::deployment::{Deployment, Topology};
use crate::world::runner::simulate;

#[test]
fn only_a_request_that_is_rolled_back_is_reported_as_refused() {
    simulate(async {
        let servers = Deployment::start(Topology::HostList, "").await;
        let server = servers.servers()[0];
        let app = App::connect(Client::builder().replicas(1), &server.url()).await;
        let guard = app.client.value_mutex("lock:value").lock().await.unwrap();
        let semaphore = app.client.semaphore("semaphore");
        semaphore.try_set_permits(2).await.unwrap();
        let () = server.query(&["ACL", "SETUSER", "default", "-wait"]).await;

        let error = app.client.mutex("lock:a").try_lock().await.unwrap_err();
        assert!(matches!(error, Error::Refused(_)), "{error}");
        let permits = app.client.permit_semaphore("permits");
        for error in [
            guard.commit(vec![1]).await.unwrap_err(),
            permits.set_permits(1).await.unwrap_err(),
            permits.add_permits(1).await.unwrap_err(),
            semaphore.add_permits(-1).await.unwrap_err(),
            semaphore.drain_permits().await.unwrap_err(),
            app.client.job("job", secs(60)).reset().await.unwrap_err(),
        ] {
            assert!(error.outcome_is_unknown(), "{error}");
        }
    });
}
