//! Timers that fire after the leader that scheduled them has stopped.

use std::time::Duration;

use host::{NativeApplication, Registry};
use machine::{Consistency, Version};
use sdk::{Application, Command, Context, Refusal, Reply};

use crate::simulation::simulate;
use crate::world::{Adder, World, stop, total};

/// An [`Adder`] that schedules another addition whenever it adds 7.
struct SchedulingAdder;

impl Application for SchedulingAdder {
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        if command.payload == b"7" {
            let soon = context.time_ms() + 700;
            context.schedule("again", soon, command.name, &100)?;
        }
        Adder(1).apply(context, command)
    }
}

#[test]
fn timer_fires_once_after_leader_change() {
    simulate(async {
        let world = World::new();
        let registry = || Registry::new(vec![NativeApplication::new("adder", Version(1), SchedulingAdder)]);
        let a = world.try_start_with("a", registry(), None).await.expect("it starts");
        let address = a.peer.clone();
        let b = world
            .try_start_with("b", registry(), Some(&address))
            .await
            .expect("it starts");
        let c = world
            .try_start_with("c", registry(), Some(&address))
            .await
            .expect("it starts");
        world.voters(&a, 3).await;
        let change = world.plan(&[&a, &b, &c], 1).await;
        world.switched(&a, change).await;
        world.add(&[&a, &b, &c], 7).await;
        world.settled(&[&a, &b, &c]).await;
        stop(a).await;
        while total(&b, Consistency::Stale).await.1 != "107" {
            world.environment.sleep(Duration::from_millis(20)).await;
        }
        // The timer fired exactly once, on every node.
        assert_eq!(world.add(&[&b, &c], 1).await, "108");
        world.settled(&[&b, &c]).await;
        stop(b).await;
        stop(c).await;
    });
}
