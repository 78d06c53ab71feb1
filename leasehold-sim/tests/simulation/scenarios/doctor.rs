//! The checks of a deployment over a slow link.

use leasehold_sim::{Client, Topic};

use super::support::{App, secs};
use crate::world::deployment::{Deployment, Topology};
use crate::world::link::Effect;
use crate::world::runner::simulate;

#[test]
fn a_subscription_that_takes_several_slow_round_trips_causes_no_finding() {
    simulate(async {
        let servers = Deployment::start(Topology::Standalone, "").await;
        let builder = Client::builder().connect_timeout(secs(12));
        let app = App::connect(builder.response_timeout(secs(4)), &servers.urls()[0]).await;
        let _distant = app.impair(Effect::Delay(secs(2)));
        let client = app.client.clone();
        let examine = app.host.spawn(async move { client.examine().await });
        let reports = examine.await.unwrap().unwrap();
        let mut topics = reports
            .iter()
            .flat_map(|it| &it.findings)
            .map(|it| it.topic);
        let is_of_live_check = |topic| [Topic::Announcements, Topic::Locking].contains(&topic);
        assert!(!topics.any(is_of_live_check), "{reports:#?}");
    });
}
