//! Actions that wait for an event or for a time, while the script continues.

use std::collections::BTreeMap;

use super::Run;
use crate::fleet::{FIRST, Number};
use crate::oracles::watch::Finding;
use crate::script::{Action, Event, NodeSelector};
use crate::world::{MILLISECOND, Nanos};

/// The pending actions, and the nodes that actions can refer to.
#[derive(Default)]
pub(super) struct Triggers {
    armed: Vec<(Event, Action)>,
    scheduled: Vec<Scheduled>,
    /// Whether each expected step of a change had been reached at the last check, by cluster.
    pub held: BTreeMap<(Event, Number), bool>,
    /// The event that the script is waiting for, or `None` once it has happened.
    awaited: Option<Event>,
    /// The node at which the event that triggered the running action occurred, or else the node of the last awaited
    /// event.
    pub that: Option<Number>,
    /// The leader at the last `mark`, followed by the other nodes.
    pub marked: Vec<Number>,
}

struct Scheduled {
    at: Nanos,
    /// The event that triggered the action.
    cause: Option<Event>,
    /// The node to which the selector `that` refers in the action.
    that: Option<Number>,
    action: Action,
}

impl Triggers {
    /// Returns the time of the next scheduled action.
    pub fn due(&self) -> Nanos {
        self.scheduled.iter().map(|it| it.at).min().unwrap_or(Nanos::MAX)
    }

    /// Returns whether an action or the script waits for the event.
    pub fn expects(&self, event: Event) -> bool {
        self.awaited == Some(event) || self.armed.iter().any(|(armed, _)| *armed == event)
    }

    /// Cancels all pending actions.
    pub fn cancel(&mut self) {
        self.armed.clear();
        self.scheduled.clear();
    }

    /// Schedules the actions that wait for this event. They run before the next step of any task.
    pub fn fire(&mut self, event: Event, node: impl Fn() -> Option<Number>) {
        if self.awaited == Some(event) {
            (self.awaited, self.that) = (None, node());
        }
        let fired = self.armed.extract_if(.., |(armed, _)| *armed == event);
        self.scheduled.extend(fired.map(|(_, act)| Scheduled {
            at: 0,
            cause: Some(event),
            that: node(),
            action: act,
        }));
        self.held.retain(|(held, _), _| *held != event);
    }
}

impl Run {
    pub(super) fn arm(&mut self, event: Event, action: &Action) -> Option<()> {
        self.triggers.armed.push((event, action.clone()));
        Some(())
    }

    pub(super) fn schedule(&mut self, delay: Nanos, action: &Action) -> Option<()> {
        self.triggers.scheduled.push(Scheduled {
            at: self.world.now() + delay,
            cause: None,
            that: self.triggers.that,
            action: action.clone(),
        });
        Some(())
    }

    /// Kills a process, and starts it again after `ms` milliseconds.
    pub(super) fn restart(&mut self, who: NodeSelector, ms: u64) -> Option<()> {
        let number = self.resolve(who)?;
        self.fleet.kill(number);
        self.to_start.push((self.world.now() + ms * MILLISECOND, number));
        Some(())
    }

    /// Runs the simulation until the step in which the event happens, or until `limit` has elapsed.
    pub(super) fn await_event(&mut self, event: Event, limit: Nanos) -> Result<(), Finding> {
        let end = self.world.now() + limit;
        (self.triggers.awaited, self.triggers.that) = (Some(event), None);
        while self.triggers.awaited.is_some() && self.step(end)? {}
        self.triggers.awaited = None;
        Ok(())
    }

    /// Performs the scheduled actions whose time has come, in the order in which they were scheduled.
    pub(super) fn run_due_actions(&mut self) {
        while let Some(at) = self.triggers.scheduled.iter().position(|it| it.at <= self.world.now()) {
            let due = self.triggers.scheduled.remove(at);
            self.acted.extend(due.cause.map(|event| event.to_string()));
            let outer = std::mem::replace(&mut self.triggers.that, due.that);
            self.act(&due.action);
            self.triggers.that = outer;
        }
    }

    /// Assigns stable ranks to the first cluster's nodes, with the current leader first. If there is no leader, no node
    /// gets a rank.
    pub(super) fn mark(&mut self) -> Option<()> {
        self.triggers.marked.clear();
        let leader = self.fleet.leader(FIRST)?;
        let others = self.fleet.of_cluster(FIRST).map(|machine| machine.number);
        self.triggers.marked.push(leader);
        self.triggers.marked.extend(others.filter(|number| *number != leader));
        Some(())
    }
}
