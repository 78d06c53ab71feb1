//! Another library deletes its plain lock without publishing, and a waiter must notice that.

use std::time::Duration;

use leasehold_sim::sim::time::{now, sleep};
use leasehold_sim::{Client, Wire};

use super::support::{App, millis};
use crate::world::link::Effect;
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::timeline::note;

const ROUND_TRIP: Duration = millis(10);
const LONGEST_POLL: Duration = millis(250);

/// Returns how long after the deletion of a lock that was held for `hold` a waiter acquires it.
///
/// The waiter's client has just had a turn, and so yields to the `subscribers`, which never acquire.
async fn delay(server: Server, key_tracking: bool, subscribers: usize, hold: Duration) -> Duration {
    let builder = Client::builder().key_tracking(key_tracking);
    let app = App::connect(builder, &server.url()).await;
    let _link = app.impair(Effect::Delay(ROUND_TRIP));
    let name = format!("lock:{}", app.host);
    let take = async |ttl| {
        let command = ["SET", &name, "foreign", "PX", ttl];
        server.query::<()>(&command).await;
    };
    // A waiter of a paused process stays subscribed.
    take("100").await;
    let mut others = vec![];
    for _ in 0..subscribers {
        let other = App::connect(Client::builder(), &server.url()).await;
        let lock = other.client.mutex(&name).wire(Wire::Plain);
        other.host.spawn(async move { lock.lock().await.map(drop) });
        sleep(millis(10)).await;
        others.push((other.impair(Effect::Silence), other));
    }
    let lock = app.client.mutex(&name).wire(Wire::Plain);
    let turn = app.host.spawn(async move {
        for _ in 0..2 {
            lock.with(async |_| sleep(millis(50)).await).await.unwrap();
        }
        lock
    });
    let lock = turn.await.unwrap();

    take("30000").await;
    let waiter = app.host.spawn(async move {
        let _guard = lock.lock().await.unwrap();
        now()
    });
    sleep(hold).await;
    server.query::<()>(&["DEL", &name]).await;
    let deleted_at = now();
    let delay = waiter.await.unwrap() - deleted_at;
    others.iter().for_each(|(_, other)| other.host.halt());
    app.host.halt();
    delay
}

/// Checks the longest delay outside a yield, during its last turn, and during an earlier one.
fn assert_noticed_within(key_tracking: bool, limits: [Duration; 3]) {
    simulate(async move {
        let server = Server::start("").await;
        for (subscribers, limit) in limits.into_iter().enumerate() {
            let mut delays = vec![];
            for hold in (200..1_200).step_by(40) {
                delays.push(delay(server, key_tracking, subscribers, millis(hold)).await);
            }
            let longest = delays.iter().max().unwrap();
            let mean = delays.iter().sum::<Duration>() / u32::try_from(delays.len()).unwrap();
            note!("noticed after {mean:?} on average, and {longest:?} at most");
            assert!(*longest < limit, "{subscribers} subscribers: {delays:?}");
        }
    });
}

#[test]
fn key_tracking_reports_a_silent_release_also_during_a_yield() {
    // Before the last turn, the waiter also pauses and peeks.
    assert_noticed_within(true, [2, 2, 5].map(|count| ROUND_TRIP * count));
}

#[test]
fn the_poll_finds_a_silent_release_also_during_a_yield() {
    assert_noticed_within(
        false,
        [2, 2, 5].map(|count| LONGEST_POLL + ROUND_TRIP * count),
    );
}
