//! Row expiry and timer backlogs on a running node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use host::{NativeApplication, Registry};
use machine::{Consistency, Read, ReadValue, TimerBacklog, Version};
use sdk::{Application, Command, Context, Refusal, Reply};

use crate::simulation::simulate;
use crate::world::{Member, SkewedClock, World, stop};

const HOUR_MS: u64 = 3_600_000;

/// Writes the given number of rows, which expire in an hour.
struct Leases;

impl Application for Leases {
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        let at_ms = context.time_ms() + HOUR_MS;
        for number in 0..command.json::<u64>()? {
            context
                .table("totals")
                .put_until(format!("{number:05}"), &number, at_ms)?;
        }
        Ok(Reply::empty())
    }
}

/// Returns a node with that many rows, and the offset of its clock.
async fn start(rows: u64) -> (World, Member, Arc<AtomicU64>) {
    let (mut world, ms) = (World::new(), Arc::<AtomicU64>::default());
    let clock = world.environment.clock.clone();
    world.environment.clock = Arc::new(SkewedClock { clock, ms: ms.clone() });
    let registry = Registry::new(vec![NativeApplication::new("adder", Version(1), Leases)]);
    let node = world.try_start_with("a", registry, None).await.expect("it starts");
    let change = world.plan(&[&node], 1).await;
    world.switched(&node, change).await;
    assert_eq!(world.add(&[&node], rows).await, "");
    (world, node, ms)
}

async fn exists(node: &Member, consistency: Consistency) -> bool {
    let read = Read::Get {
        application: "adder".into(),
        table: "totals".into(),
        key: "00000".into(),
    };
    node.cluster.read(read, consistency).await.expect("a response").value != ReadValue::Document(None)
}

#[test]
fn idle_node_hides_rows_by_the_clock() {
    for consistency in [Consistency::Stale, Consistency::Linearizable] {
        simulate(async {
            let (_world, node, clock_ms) = start(1).await;
            assert!(exists(&node, consistency).await);
            clock_ms.store(2 * HOUR_MS, Ordering::Relaxed);
            assert!(!exists(&node, consistency).await);
            stop(node).await;
        });
    }
}

#[test]
fn backlog_is_reported_and_drained() {
    simulate(async {
        let (world, node, clock_ms) = start(3000).await;
        assert_eq!(node.cluster.timer_backlog(), TimerBacklog::default());
        clock_ms.store(2 * HOUR_MS, Ordering::Relaxed);
        let backlog = node.cluster.timer_backlog();
        assert!(backlog.due > 0 && backlog.lag_ms >= HOUR_MS, "{backlog:?}");
        let is_drained = || node.cluster.timer_backlog() == TimerBacklog::default();
        world.until(&node, "an empty backlog", |_, _| is_drained()).await;
        stop(node).await;
    });
}
