//! A node's metrics and entry timings.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use environment::metrics::Page;
use environment::{Clock, Instant};
use futures::future::BoxFuture;
use host::{NativeApplication, Registry};
use machine::{Index, Request, Version};
use node::EntryTimes;
use sdk::{Application, Command, Context, Refusal, Reply};

use crate::simulation::simulate;
use crate::world::{Adder, Member, World};

/// Returns the node's metrics page.
pub fn page_of(member: &Member) -> String {
    let mut page = Page::default();
    member.node.observed().page(&mut page);
    page.text()
}

#[test]
fn every_node_counts_applied_commands() {
    simulate(async {
        let world = World::new();
        let members = world.three(3).await;
        let [a, b, c] = &members;
        world.add(&[a, b, c], 1).await;
        world.settled(&[a, b, c]).await;
        for member in members {
            let page = page_of(&member);
            let applied = "seachange_commands_total{outcome=\"applied\"} 4\n";
            assert!(page.contains(applied), "{page}");
            member.node.shutdown().await;
        }
    });
}

#[test]
fn failing_snapshots_are_exported_until_success() {
    simulate(async {
        let world = World::new().on_disk();
        let a = world.start("a", &[1], None).await;
        world.switched(&a, world.plan(&[&a], 1).await).await;
        let failing = || {
            let page = page_of(&a);
            ["scrub", "snapshot", "compaction"]
                .map(|task| page.contains(&format!("seachange_maintenance_failing{{task=\"{task}\"}} 1\n")))
        };
        let snapshots = world.data("a").join("snapshots");
        let moved = snapshots.with_extension("moved");
        std::fs::rename(&snapshots, &moved).unwrap();
        std::fs::write(&snapshots, "not a directory").unwrap();
        for _ in 0..3 {
            assert_eq!(failing(), [false; 3]);
            assert!(a.node.maintenance().create().await.is_err());
        }
        assert_eq!(failing(), [false, true, false]);

        std::fs::remove_file(&snapshots).unwrap();
        std::fs::rename(&moved, &snapshots).unwrap();
        a.node.maintenance().create().await.unwrap();
        assert_eq!(failing(), [false; 3]);
        a.node.shutdown().await;
    });
}

#[test]
fn entry_stage_times_and_outcomes_are_recorded() {
    simulate(async {
        let world = World::new();
        let a = world.start("a", &[1], None).await;
        let change = world.plan(&[&a], 1).await;
        world.switched(&a, change).await;
        let request = |command: &str| Request {
            caller: None,
            request_key: None,
            idempotency_key: None,
            application: "adder".into(),
            command: command.into(),
            version: 1,
            payload: "1".into(),
        };
        let before = world.environment.clock.now();
        let reply = a.cluster.submit(request("add")).await.expect("it leads");
        let after = world.environment.clock.now();
        let times = a.node.observed().entry(reply.index);
        let stages = [
            times.batched,
            times.appended,
            times.committed,
            times.apply_started,
            times.applied,
        ];
        let known: Vec<_> = stages.into_iter().flatten().collect();
        assert_eq!(known.len(), 5, "{times:?}");
        assert!(known[0] >= before && known[4] <= after, "{times:?}");
        assert!(known[0] <= known[1] && known[1] <= known[3], "{times:?}");
        assert!(
            known[0] <= known[2] && known[2] <= known[3] && known[3] <= known[4],
            "{times:?}"
        );
        let next = Index(reply.index.0 + 1);
        assert_eq!(a.node.observed().entry(next), EntryTimes::default());

        a.cluster.submit(request("none")).await.expect("it leads");
        let page = page_of(&a);
        for line in [
            "seachange_commands_total{outcome=\"applied\"} 1",
            "seachange_commands_total{outcome=\"failed\"} 1",
            "seachange_command_failures_total{code=\"unknown_command\"} 1",
            "seachange_entry_commands_count 2",
            "seachange_raft_is_leader 1",
            "seachange_requests_waiting 0",
        ] {
            assert!(page.lines().any(|found| found == line), "{line} is not in {page}");
        }
        a.node.shutdown().await;
    });
}

#[test]
fn apply_time_triggers_checkpoint() {
    simulate(async {
        let mut world = World::new();
        let passed = Arc::<AtomicU64>::default();
        world.environment.clock = Arc::new(Stepped {
            clock: world.environment.clock.clone(),
            ms: passed.clone(),
        });
        let lengthy = NativeApplication::new("adder", Version(1), SlowAdder(passed));
        let started = world.try_start_with("a", Registry::new(vec![lengthy]), None).await;
        let a = started.expect("the node starts");
        let change = world.plan(&[&a], 1).await;
        world.switched(&a, change).await;
        let written = || {
            let page = page_of(&a);
            let line = page
                .lines()
                .find(|line| line.starts_with("seachange_checkpoint_seconds_count"));
            line.expect("it is counted").to_owned()
        };
        let before = written();
        let mut requests = 0;
        while written() == before {
            // The limit is far more than needed, because the checkpoint is written concurrently with apply. It is still
            // less than 30 seconds' worth of commands.
            assert!(requests < 200, "{}", page_of(&a));
            world.add(&[&a], 1).await;
            requests += 1;
        }
        assert!(requests >= 15, "{requests}");
        a.node.shutdown().await;
    });
}

/// An [`Adder`] that advances the clock by 100 ms for each command.
struct SlowAdder(Arc<AtomicU64>);

impl Application for SlowAdder {
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        self.0.fetch_add(100, Ordering::Relaxed);
        Adder(1).apply(context, command)
    }
}

/// A clock that can also be advanced manually.
struct Stepped {
    clock: Arc<dyn Clock>,
    ms: Arc<AtomicU64>,
}

impl Clock for Stepped {
    fn now(&self) -> Instant {
        self.clock.now() + Duration::from_millis(self.ms.load(Ordering::Relaxed))
    }

    fn wall_ms(&self) -> u64 {
        self.clock.wall_ms()
    }

    fn sleep_until(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        let steps = Duration::from_millis(self.ms.load(Ordering::Relaxed));
        self.clock.sleep_until(Instant(deadline.0.saturating_sub(steps)))
    }
}
