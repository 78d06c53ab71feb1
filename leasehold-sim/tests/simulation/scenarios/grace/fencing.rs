//! Fencing tokens across a change of master.

use leasehold_sim::Wire;
use leasehold_sim::sim::time::{now, sleep};

use super::{builder, connect, grace_end};
use crate::scenarios::support::{App, eventually, millis, secs};
use crate::world::deployment::{Deployment, Topology};
use crate::world::link::{Effect, Scope};
use crate::world::runner::simulate;
use crate::world::wire;

#[test]
fn a_grant_that_did_not_count_leaves_no_old_token_to_a_long_min_hold() {
    simulate(async {
        for format in [Wire::default(), Wire::Plain] {
            let servers = Deployment::start(Topology::MovingAddress, "").await;
            let (url, ttl) = (&servers.urls()[0], secs(6));
            let (old, new) = servers.roles(0).await;
            let (stale, waiter) = (connect(builder(ttl), url), connect(builder(ttl), url));
            let (stale, waiter) = tokio::join!(stale, waiter);
            let mutex = |app: &App| app.client.mutex("lock:fenced").wire(format).fenced();
            let new = new.unwrap();
            servers.promote(new).await;
            // The request is sent before the client has read the era of its new connection.
            let _slow = waiter.impair(Effect::Delay(millis(50)));
            wire::cut(Scope::Host(waiter.host));
            let long = mutex(&waiter).min_hold(secs(60));
            let call = waiter.host.spawn(async move { long.lock().await.unwrap() });
            let is_executed = || new.has_key("*token*lock:fenced*");
            eventually(secs(1), "the new master has minted a token", is_executed).await;
            sleep(secs(1)).await;
            let last = mutex(&stale).lock().await.unwrap();
            assert!(old.has_key("lock:fenced").await);
            // The holder would otherwise restore its lock on the new master.
            wire::kill(stale.host);
            old.kill();
            let guard = call.await.unwrap();
            assert!(guard.token().unwrap() > last.token().unwrap());
            assert!(now() < grace_end(new, ttl).await + secs(1));
        }
    });
}
