//! Runs whatever is ready, and otherwise moves the clock to the next event.

use std::time::Duration;

use leasehold_sim::sim::{self, Host, time};

use super::network::with_network;

/// Servers always have a timer, so a simulation that hangs would otherwise run forever.
const TIME_LIMIT: Duration = Duration::from_secs(3 * 3600);

/// Runs `main` to its end on a host of its own.
pub(super) fn run(main: impl Future<Output = ()> + Send + 'static) {
    let main = Host::start().spawn(main);
    while !main.is_finished() {
        if sim::run_one_thread() || with_network(|network| network.run()) {
            continue;
        }
        let next_transfer = with_network(|network| network.next_event());
        let next = sim::next_timer().into_iter().chain(next_transfer).min();
        let next = next.filter(|next| *next < TIME_LIMIT);
        time::advance_to(next.expect("the simulation does not end"));
    }
}
