//! Erasure while the standbys are cut off.

use super::Regions;
use crate::erasure::{SECONDS, SECRET, is_overdue};
use crate::simulation::simulate_hosts;

#[test]
fn entries_that_a_promotion_would_lose_are_kept() {
    simulate_hosts(async |hosts| {
        let regions = Regions::new(hosts);
        let (east, _west) = regions.start().await;
        let (world, voters) = (&regions.east, east.each_ref());
        world.set_erasure(&voters).await;
        regions.link_all(false);
        world.add(&voters, SECRET).await;
        regions.pass(2 * SECONDS).await;
        assert!(["a", "b", "c"].iter().all(|name| world.logs_secret(name)));
        assert!(east.iter().all(|member| is_overdue(member, "standbys")));

        (0..2).for_each(|standby| regions.link(standby, true));
        let is_erased = || !["a", "b", "c"].iter().any(|name| world.logs_secret(name));
        world.wait_for("the erasure", is_erased).await;
        let is_healthy = || !east.iter().any(|member| is_overdue(member, ""));
        world.wait_for("the end of the finding", is_healthy).await;
    });
}
