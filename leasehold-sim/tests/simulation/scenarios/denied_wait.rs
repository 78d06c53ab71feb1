//! The server denies `WAIT` after it has executed a request.

use leasehold_sim::{Client, Error};

use super::support::App;
use crate::world::deployment::{Deployment, Topology};
use crate::world::runner::simulate;

#[test]
fn an_acquire_is_refused_and_a_commit_has_an_unknown_outcome() {
    simulate(async {
        let servers = Deployment::start(Topology::HostList, "").await;
        let server = servers.servers()[0];
        let app = App::connect(Client::builder().replicas(1), &server.url()).await;
        let guard = app.client.value_mutex("lock:value").lock().await.unwrap();
        let () = server.query(&["ACL", "SETUSER", "default", "-wait"]).await;

        let error = app.client.mutex("lock:a").try_lock().await.unwrap_err();
        assert!(matches!(error, Error::Refused(_)), "{error}");
        let error = guard.commit(vec![1]).await.unwrap_err();
        assert!(error.outcome_is_unknown(), "{error}");
    });
}
