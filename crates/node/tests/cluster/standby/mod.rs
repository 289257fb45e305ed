//! Standbys, switchovers and promotions, with three voters in one region and three standbys in another.

mod backup;
mod erasure;
mod lag;
mod promotion;
mod switchover;

use std::collections::BTreeSet;
use std::time::Duration;

use environment::timeout;
use machine::{
    Body, Catalog, ChangeSetting, NodeId, PromotionError, PromotionReport, PromotionRequest, Requester, Setting,
};
use node::{Config, ExitReason};
use sim_world::{Host, MILLISECOND};

use crate::simulation::{HOST, Hosts};
use crate::world::{Member, WAIT_TIMEOUT, World};

const WEST: [Host; 3] = [Host(2), Host(3), Host(4)];
const STANDBYS: [&str; 3] = ["d", "e", "f"];

/// The voters' machine, and one machine for each standby.
struct Regions {
    hosts: Hosts,
    east: World,
    west: [World; 3],
}

impl Regions {
    fn new(hosts: Hosts) -> Regions {
        Regions::with(hosts, |_, _, _| ())
    }

    fn with(hosts: Hosts, configure: impl Fn(Host, &World, &mut Config) + Clone + Send + Sync + 'static) -> Regions {
        let world = |host: Host| {
            let create = |environment| {
                let mut world = World::new();
                (world.host, world.environment) = (host, environment);
                world
            };
            let environment = if host == HOST {
                World::new().environment
            } else {
                hosts.start(host)
            };
            let (mut world, twin, configure) = (create(environment.clone()), create(environment), configure.clone());
            world.configure = Box::new(move |config| {
                config.standby = host != HOST;
                config.zone = if config.standby { "west" } else { "east" }.to_owned();
                configure(host, &twin, config);
            });
            world
        };
        let (east, west) = (world(HOST), WEST.map(world));
        let regions = Regions { hosts, east, west };
        (0..3).for_each(|standby| regions.link(standby, true));
        regions
    }

    /// Starts all six nodes, and adds 5 to the total.
    async fn start(&self) -> ([Member; 3], [Member; 3]) {
        let east = self.east.three_of(&[1, 2]).await;
        let [d, e, f] =
            [0, 1, 2].map(|standby| self.west[standby].start(STANDBYS[standby], &[1, 2], Some(&east[0].peer)));
        let west = <[Member; 3]>::from(futures::join!(d, e, f));
        for member in &west {
            let counts = |catalog: &Catalog| catalog.cluster.standby.counted.len() == 3;
            self.east
                .until(member, "the standbys", |_, catalog| counts(catalog))
                .await;
        }
        assert_eq!(self.east.add(&east.each_ref(), 5).await, "5");
        self.east.settled(&[east.each_ref(), west.each_ref()].concat()).await;
        (east, west)
    }

    /// Connects a standby to the voters with a round trip of 80 ms, or cuts it off.
    fn link(&self, standby: usize, is_up: bool) {
        for (from, to) in [(HOST, WEST[standby]), (WEST[standby], HOST)] {
            let network = &self.hosts.network;
            network.set_link(from, to, |link| (link.latency, link.cut) = (40 * MILLISECOND, !is_up));
        }
    }

    fn link_all(&self, is_up: bool) {
        (0..3).for_each(|standby| self.link(standby, is_up));
    }

    async fn pass(&self, seconds: u64) {
        self.east.environment.sleep(Duration::from_secs(seconds)).await;
    }

    async fn exit_of(&self, member: &Member) -> ExitReason {
        let ended = timeout(&self.east.environment, WAIT_TIMEOUT, member.node.ended()).await;
        ended.expect("the node stops")
    }
}

fn ids<'m>(members: impl IntoIterator<Item = &'m Member>) -> BTreeSet<NodeId> {
    members.into_iter().map(|member| member.cluster.status().node).collect()
}

fn request(destroyed: &[&str]) -> PromotionRequest {
    PromotionRequest {
        by: Requester {
            caller: None,
            from: String::new(),
        },
        destroyed: destroyed.iter().map(ToString::to_string).collect(),
        reason: "a flood".to_owned(),
        is_dry_run: false,
    }
}

async fn promote(at: &Member) -> Result<PromotionReport, PromotionError> {
    at.cluster.promote_standbys(request(&["east"])).await
}

fn has_promised(regions: &Regions, standby: usize) -> bool {
    let world = &regions.west[standby];
    let path = world.data(STANDBYS[standby]).join(node::PROMISES_FILE);
    world
        .environment
        .disk
        .read_whole(&path, 1024)
        .is_ok_and(|text| !text.is_empty())
}

async fn set_bound(regions: &Regions, voters: &[Member; 3], bound_ms: u64) {
    let change = ChangeSetting {
        setting: Setting::StandbyLagMaxMs,
        value: Some(bound_ms),
    };
    regions
        .east
        .propose(&voters.each_ref(), Body::ChangeSetting(change))
        .await;
}
