//! Standbys behind a long link: their lag, the bound on the loss, and the work that must not wait for them.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use environment::timeout;
use host::{NativeApplication, Registry};
use machine::{
    Body, ChangeSetting, Consistency, Contract, Decision, MemberUpdate, MembershipOptions, ObstacleKind, PlanMembers,
    ReadError, RehearsalPlan, Reply, Request, Role, Safeguards, Setting, Stage, SubmitError, UpdateMember, Version,
};
use node::calls::{Endpoint, Endpoints};
use sim_world::{BucketFault, Host, Link, MILLISECOND, Rng, SimBucket, SimNetwork};

use crate::safeguards::planned;
use crate::simulation::{HOST, Hosts, simulate_hosts};
use crate::snapshots::{eager, purged};
use crate::world::{Adder, Member, WAIT_TIMEOUT, World, manifest, stop, total};

const BOUND: Duration = Duration::from_secs(1);

/// Three voters, and three standbys with a round trip of 80 ms to them.
struct Regions {
    east: World,
    west: World,
    network: SimNetwork,
    voters: Vec<Member>,
    standbys: Vec<Member>,
}

impl Regions {
    async fn start(east: World, hosts: Hosts) -> Regions {
        Regions::start_with(east, World::new(), hosts).await
    }

    async fn start_with(east: World, mut west: World, hosts: Hosts) -> Regions {
        (west.environment, west.host) = (hosts.start(Host(2)), Host(2));
        let configure = west.configure;
        west.configure = Box::new(move |config| {
            configure(config);
            (config.standby, config.zone) = (true, "west".to_owned());
        });
        let voters = Vec::from(east.three_of(&[1, 2]).await);
        let mut regions = Regions {
            east,
            west,
            network: hosts.network,
            voters,
            standbys: Vec::new(),
        };
        regions.set_link(|link| link.latency = 40 * MILLISECOND);
        for name in ["d", "e", "f"] {
            let standby = regions.west.start(name, &[1, 2], Some(&regions.voters[0].peer)).await;
            regions.standbys.push(standby);
        }
        let are_counted = || regions.leader().cluster.catalog().cluster.standby.counted.len() == 3;
        regions.east.wait_for("the standbys", are_counted).await;
        regions.east.add(&regions.voters(), 1).await;
        let all = Vec::from_iter(regions.voters.iter().chain(&regions.standbys));
        regions.east.settled(&all).await;
        regions
    }

    fn voters(&self) -> Vec<&Member> {
        self.voters.iter().collect()
    }

    fn with_role(&self, role: Role) -> Option<&Member> {
        self.voters.iter().find(|voter| voter.cluster.status().role == role)
    }

    fn leader(&self) -> &Member {
        self.with_role(Role::Leader).expect("a leader")
    }

    fn set_link(&self, change: impl Fn(&mut Link)) {
        self.network.set_link(HOST, self.west.host, &change);
        self.network.set_link(self.west.host, HOST, &change);
    }

    async fn commit(&self, body: Body) {
        let decision = self.east.propose(&self.voters(), body).await;
        assert!(matches!(decision, Decision::Done { .. }), "{decision:?}");
    }

    async fn add(&self) -> Result<Reply, SubmitError> {
        let request = Request {
            caller: None,
            request_key: None,
            idempotency_key: None,
            application: "adder".into(),
            command: "add".into(),
            version: 1,
            payload: "1".into(),
        };
        self.leader().cluster.submit(request).await
    }

    /// Writes until a write fails, and returns the time from the call to the last acknowledgement.
    async fn serving_time(&self) -> Duration {
        let clock = &self.east.environment.clock;
        let (started, mut served) = (clock.now(), Duration::ZERO);
        while self.add().await.is_ok() {
            served = clock.now() - started;
            assert!(served < 30 * BOUND, "the leader still serves");
            self.east.environment.sleep(Duration::from_millis(20)).await;
        }
        served
    }

    async fn until_suspended(&self, is_suspended: bool) {
        let leader = || self.with_role(Role::Leader);
        let is_met = || leader().is_some_and(|leader| leader.cluster.standbys().is_suspended == is_suspended);
        self.east.wait_for("the suspension to change", is_met).await;
    }
}

fn bound(value: Option<Duration>) -> Body {
    Body::ChangeSetting(ChangeSetting {
        setting: Setting::StandbyLagMaxMs,
        value: value.map(|value| value.as_millis() as u64),
    })
}

#[test]
fn bound_suspends_service_until_the_standbys_return() {
    simulate_hosts(async |hosts| {
        let regions = Regions::start(World::new(), hosts).await;
        regions.commit(bound(Some(BOUND))).await;
        // The first requests wait for the bound's confirmation.
        regions.add().await.unwrap();
        assert_eq!(total(&regions.standbys[0], Consistency::Linearizable).await.1, "2");
        let lag_ms = regions.leader().cluster.standbys().majority_lag_ms.unwrap();
        assert!((80..500).contains(&lag_ms), "{lag_ms}");

        let cut: fn(&mut Link, bool) = |link, is_faulty| link.cut = is_faulty;
        // Heartbeats still arrive while entries are withheld.
        for fault in [cut, |link, is_faulty| link.withholds = is_faulty] {
            regions.set_link(|link| fault(link, true));
            let served = regions.serving_time().await;
            assert!((BOUND / 2..BOUND).contains(&served), "{served:?}");
            regions.until_suspended(true).await;
            let (leader, last) = (&regions.leader().cluster, regions.leader().cluster.status().last);
            assert!(matches!(regions.add().await, Err(SubmitError::Overloaded(_))));
            let session = leader.propose(Body::OpenSession).await;
            assert!(matches!(session, Err(SubmitError::Overloaded(_))), "{session:?}");
            assert_eq!(leader.status().last, last);
            for voter in &regions.voters {
                let read = voter.cluster.read_barrier().await;
                assert!(matches!(read, Err(ReadError::Unavailable(_))), "{read:?}");
                voter.cluster.fresh().await.unwrap();
            }
            regions.set_link(|link| fault(link, false));
            regions.until_suspended(false).await;
            regions.add().await.unwrap();
            let follower = regions.with_role(Role::Follower).unwrap();
            follower.cluster.read_barrier().await.unwrap();
        }
    });
}

#[test]
fn idle_leader_needs_heartbeats() {
    simulate_hosts(async |hosts| {
        let regions = Regions::start(World::new(), hosts).await;
        regions.commit(bound(Some(BOUND))).await;
        regions.east.environment.sleep(3 * BOUND).await;
        regions.leader().cluster.read_barrier().await.unwrap();
        regions.set_link(|link| link.cut = true);
        regions.east.environment.sleep(BOUND).await;
        for voter in &regions.voters {
            assert!(voter.cluster.read_barrier().await.is_err());
        }
        assert!(regions.standbys[0].cluster.standbys().silence_ms >= Some(1000));
    });
}

#[test]
fn distant_standbys_confirm_the_bound() {
    simulate_hosts(async |hosts| {
        let regions = Regions::start(World::new(), hosts).await;
        let round_trip_max = node::limits::STANDBY_CALL_TIMEOUT;
        regions.commit(bound(Some(3 * round_trip_max))).await;
        let latency = (round_trip_max.as_millis() as u64 / 2 - 50) * MILLISECOND;
        regions.set_link(|link| link.latency = latency);
        regions.east.environment.sleep(10 * round_trip_max).await;
        regions.add().await.unwrap();
        // A new connection needs several round trips.
        regions.set_link(|link| link.cut = true);
        regions.until_suspended(true).await;
        regions.east.environment.sleep(10 * round_trip_max).await;
        regions.set_link(|link| link.cut = false);
        regions.until_suspended(false).await;
        regions.add().await.unwrap();
    });
}

#[test]
fn bound_can_be_unset_after_restarts() {
    simulate_hosts(async |hosts| {
        let mut regions = Regions::start(World::new(), hosts).await;
        regions.commit(bound(Some(BOUND))).await;
        regions.set_link(|link| link.cut = true);
        // The standbys never receive the higher bound, so their promotion would not wait for it.
        regions.commit(bound(Some(20 * BOUND))).await;
        assert!(regions.serving_time().await < BOUND);
        for voter in std::mem::take(&mut regions.voters) {
            stop(voter).await;
        }
        let start = |name| regions.east.start(name, &[1, 2], None);
        regions.voters = futures::future::join_all(["a", "b", "c"].map(start)).await;
        regions.until_suspended(true).await;
        regions.commit(bound(None)).await;
        regions.add().await.unwrap();
        let again = regions.east.propose(&regions.voters(), bound(Some(BOUND))).await;
        assert!(matches!(again, Decision::Refused { .. }), "{again:?}");
    });
}

#[test]
fn majority_of_the_standbys_suffices() {
    simulate_hosts(async |hosts| {
        let mut regions = Regions::start(World::new(), hosts).await;
        regions.commit(bound(Some(BOUND))).await;
        let lost = Vec::from_iter(regions.standbys[1..].iter().map(|it| it.cluster.status().node));
        stop(regions.standbys.pop().unwrap()).await;
        regions.east.environment.sleep(5 * BOUND).await;
        // A new leader holds requests until its first confirmation.
        let node = regions.with_role(Role::Follower).unwrap().cluster.status().node;
        let update = MemberUpdate::Lead;
        regions.commit(Body::UpdateMember(UpdateMember { node, update })).await;
        while regions.with_role(Role::Leader).map(|it| it.cluster.status().node) != Some(node) {
            regions.east.add(&regions.voters(), 1).await;
        }
        regions.east.add(&regions.voters(), 1).await;

        stop(regions.standbys.pop().unwrap()).await;
        regions.until_suspended(true).await;
        let voters = regions.leader().cluster.catalog().voters.clone();
        let plan = PlanMembers {
            before: voters.clone(),
            voters,
            options: MembershipOptions {
                dropped: lost.into_iter().collect(),
                ..MembershipOptions::default()
            },
            ..PlanMembers::default()
        };
        regions.east.propose(&regions.voters(), Body::PlanMembers(plan)).await;
        regions.until_suspended(false).await;
        regions.add().await.unwrap();
    });
}

#[test]
fn switchover_keeps_serving_within_the_bound() {
    simulate_hosts(async |hosts| {
        let mut regions = Regions::start(World::new(), hosts).await;
        regions.commit(bound(Some(BOUND))).await;
        let plan = PlanMembers::switchover(&regions.leader().cluster.catalog(), "a test");
        let standbys = plan.voters.clone();
        regions.east.propose(&regions.voters(), Body::PlanMembers(plan)).await;
        let all = Vec::from_iter(regions.voters.iter().chain(&regions.standbys));
        while all.iter().any(|member| member.cluster.catalog().voters != standbys) {
            regions.east.add(&all, 1).await;
            regions.east.environment.sleep(Duration::from_millis(10)).await;
        }
        std::mem::swap(&mut regions.voters, &mut regions.standbys);
        regions.add().await.unwrap();
        regions.set_link(|link| link.cut = true);
        assert!(regions.serving_time().await < BOUND);
    });
}

#[test]
fn slow_standby_postpones_no_purge() {
    simulate_hosts(async |hosts| {
        let mut east = eager();
        east.maintenance.replay_keep_bytes = 0;
        let regions = Regions::start(east, hosts).await;
        // The standbys respond to each request in time, but need minutes for all of them.
        regions.set_link(|link| link.byte_time = 3 * MILLISECOND);
        for _ in 0..500 {
            regions.add().await.unwrap();
            regions.east.environment.sleep(Duration::from_millis(25)).await;
        }
        let leader = regions.leader();
        let due = machine::Index(leader.cluster.status().last.0 - 130);
        purged(&regions.east, leader, due).await;
        assert!(regions.standbys.iter().all(|it| it.cluster.status().last < due));
    });
}

#[test]
fn slow_standby_delays_no_upgrade() {
    simulate_hosts(async |hosts| {
        let mut regions = Regions::start(World::new(), hosts).await;
        // With two voters, a learner would be the second node that rehearses.
        let follower = |voter: &Member| voter.cluster.status().role == Role::Follower;
        let position = regions.voters.iter().position(follower).unwrap();
        let removed = regions.voters.remove(position);
        let plan = PlanMembers {
            before: removed.cluster.catalog().voters.clone(),
            voters: regions.voters.iter().map(|voter| voter.cluster.status().node).collect(),
            degrade: true,
            ..PlanMembers::default()
        };
        regions.east.propose(&regions.voters(), Body::PlanMembers(plan)).await;
        regions.east.voters(regions.leader(), 2).await;
        stop(removed).await;
        let safeguards = Safeguards {
            verify_data: true,
            rehearse: Some(RehearsalPlan {
                commands: 5,
                for_ms: 0,
                one_in: 1,
                differences_max: 0,
                expected: Vec::new(),
            }),
            ..Safeguards::default()
        };
        let change = planned(&regions.east, &regions.voters(), manifest(2), safeguards).await;
        let catalog = || regions.leader().cluster.catalog();
        let have_reported = || catalog().changes[&change].readiness.len() == 5;
        regions.east.wait_for("the standbys' readiness", have_reported).await;
        regions.set_link(|link| link.cut = true);
        let started = regions.east.environment.clock.now();
        while catalog().changes[&change].stage != Stage::Switched {
            regions.east.add(&regions.voters(), 0).await;
            regions.east.environment.sleep(Duration::from_millis(100)).await;
            let blockers = machine::change::report(&catalog(), change, machine::TimeMs(0)).blockers;
            let waited = regions.east.environment.clock.now() - started;
            assert!(waited < Duration::from_secs(20), "{blockers:?}");
        }
    });
}

#[test]
fn standby_lists_its_obstacles() {
    simulate_hosts(async |hosts| {
        let mut regions = Regions::start(World::new(), hosts).await;
        let kinds = |member: &Member| Vec::from_iter(member.cluster.standby_obstacles().iter().map(|it| it.kind));
        assert_eq!(kinds(&regions.standbys[2]), []);
        stop(regions.standbys.pop().unwrap()).await;
        let outdated = regions.west.start("f", &[1], None).await;
        let change = regions.east.plan(&regions.voters(), 2).await;
        regions.east.switched(regions.leader(), change).await;
        regions.east.add(&regions.voters(), 1).await;
        let tiering = ChangeSetting {
            setting: Setting::StreamLocalRetainHours,
            value: Some(1),
        };
        regions.commit(Body::ChangeSetting(tiering)).await;
        let are_listed = || {
            kinds(&outdated).first() == Some(&ObstacleKind::Binary)
                && kinds(&regions.standbys[0]) == [ObstacleKind::Tiering]
        };
        regions.east.wait_for("the obstacles", are_listed).await;
    });
}

fn has_obstacle(member: &Member, kind: ObstacleKind) -> bool {
    member.cluster.standby_obstacles().iter().any(|it| it.kind == kind)
}

#[test]
fn full_disk_is_an_obstacle() {
    simulate_hosts(async |hosts| {
        let mut regions = Regions::start(World::new(), hosts).await;
        stop(regions.standbys.pop().unwrap()).await;
        let (free, _) = crate::full_disk::limit_disk(&mut regions.west, u64::MAX);
        let f = regions.west.start("f", &[1, 2], None).await;
        for (bytes, is_full) in [
            (regions.west.maintenance.disk_reserve_bytes - 1, true),
            (u64::MAX, false),
        ] {
            free.store(bytes, Ordering::Relaxed);
            let is_reported = || has_obstacle(&f, ObstacleKind::Disk) == is_full;
            regions.east.wait_for("the disk's state", is_reported).await;
        }
    });
}

#[test]
fn divergence_is_an_obstacle() {
    simulate_hosts(async |hosts| {
        let mut regions = Regions::start(World::new(), hosts).await;
        stop(regions.standbys.pop().unwrap()).await;
        let f = regions.west.start_divergent("f", &regions.voters[0].peer).await;
        regions.add().await.unwrap();
        assert!(!has_obstacle(&f, ObstacleKind::Digest));
        regions.leader().cluster.scan_disk().await.unwrap();
        let is_reported = || has_obstacle(&f, ObstacleKind::Digest);
        regions.east.wait_for("the divergence", is_reported).await;
        assert!(!has_obstacle(&regions.standbys[0], ObstacleKind::Digest));
    });
}

#[test]
fn uncompiled_module_is_an_obstacle() {
    simulate_hosts(async |hosts| {
        let mut regions = Regions::start(World::new(), hosts).await;
        let (manifest, module) = (host::transform::manifest(), host::transform::MODULE);
        let all = Vec::from_iter(regions.voters.iter().chain(&regions.standbys));
        crate::collection::install(&regions.east, &all, manifest, module).await;
        stop(regions.standbys.pop().unwrap()).await;
        let registry = crate::world::registry(&[1, 2]);
        let f = regions.west.try_start_with("f", registry.clone(), None).await.unwrap();
        let is_compiled = || f.cluster.standby_obstacles().is_empty();
        regions.east.wait_for("the compilation", is_compiled).await;
        registry.forget(&machine::Code::Wasm {
            module: machine::Digest::of(module),
            meter: machine::MeterNumber(1),
        });
        assert!(has_obstacle(&f, ObstacleKind::Modules));
    });
}

#[test]
fn standby_checks_its_backup() {
    simulate_hosts(async |hosts| {
        let bucket = SimBucket::new(Rng::new(1, "bucket"));
        let options = node::backup::Options {
            store: bucket.client(HOST, &World::new().environment),
            destination: "a bucket".to_owned(),
            is_encrypted: false,
            retention: Duration::from_hours(24),
            snapshot_interval: Duration::from_hours(1),
            snapshot_log_bytes_min: 1 << 30,
            scrub_bytes: 0,
            copies_offloaded: false,
        };
        let [east, west] = [(); 2].map(|()| {
            let (mut world, options) = (World::new(), options.clone());
            world.configure = Box::new(move |config| config.backup = (config.name != "f").then(|| options.clone()));
            world
        });
        let regions = Regions::start_with(east, west, hosts).await;
        let is_hindered = |member: &Member| has_obstacle(member, ObstacleKind::Backup);
        let are = |expected: [bool; 3]| regions.standbys.iter().map(is_hindered).eq(expected);
        regions.east.wait_for("the probes", || are([false, false, true])).await;
        regions.east.environment.sleep(Duration::from_secs(10)).await;
        bucket.state().fault = BucketFault::Down;
        regions.east.wait_for("the failures", || are([true; 3])).await;
    });
}

/// An application that requests a call for each command.
struct Notifier;

impl sdk::Application for Notifier {
    fn apply(&self, context: &mut sdk::Context<'_>, _: sdk::Command<'_>) -> Result<sdk::Reply, sdk::Refusal> {
        context.call("notice", sdk::Call::post("receiver", "/"))?;
        sdk::Reply::json(&0)
    }
}

/// Returns a world whose version 2 is the [`Notifier`].
fn notifying(endpoints: Endpoints) -> World {
    let mut world = World::new();
    world.configure = Box::new(move |config| {
        config.endpoints = endpoints.clone();
        config.registry = Registry::new(vec![
            NativeApplication::new("adder", Version(1), Adder(1)),
            NativeApplication::new("adder", Version(2), Notifier),
        ]);
    });
    world
}

#[test]
fn suspended_leader_sends_no_calls() {
    simulate_hosts(async |hosts| {
        let environment = World::new().environment;
        let address = HOST.address(9000).to_string();
        let receiver = environment.network.bind(&address).await.unwrap();
        let endpoint = Endpoint {
            network: environment.network.clone(),
            authority: address.clone(),
            address,
            path: "/".to_owned(),
            headers: None,
            applications: ["adder".to_owned()].into(),
            concurrency: 1,
            timeout: Duration::from_millis(100),
            retry_statuses: [].into(),
        };
        let endpoints = Endpoints::fixed(Arc::new([("receiver".to_owned(), Arc::new(endpoint))].into()));
        let regions = Regions::start_with(notifying(endpoints), notifying(Endpoints::default()), hosts).await;
        let contract = Contract {
            endpoints: ["receiver".to_owned()].into(),
            ..Contract::default()
        };
        let safeguards = Safeguards {
            contract: Some(Box::new(contract)),
            ..Safeguards::default()
        };
        let change = planned(&regions.east, &regions.voters(), manifest(2), safeguards).await;
        regions.east.switched(&regions.standbys[0], change).await;
        let obstacles = regions.standbys[0].cluster.standby_obstacles();
        assert!(obstacles.iter().map(|it| it.kind).eq([ObstacleKind::Endpoints]));

        // The receiver closes each connection, so the leader repeats the call.
        let is_called_within = async |limit| timeout(&environment, limit, receiver.accept()).await.is_ok();
        regions.commit(bound(Some(BOUND))).await;
        regions.add().await.unwrap();
        assert!(is_called_within(WAIT_TIMEOUT).await);
        regions.set_link(|link| link.cut = true);
        let lease_end = environment.clock.now() + BOUND;
        while is_called_within(20 * BOUND).await {
            assert!(environment.clock.now() < lease_end);
        }
        regions.commit(bound(None)).await;
        assert!(is_called_within(WAIT_TIMEOUT).await);
    });
}
