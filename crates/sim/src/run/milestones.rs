//! Detects the steps of takeovers and membership changes, for the actions that wait for them.

use std::collections::BTreeSet;

use machine::{Catalog, NodeId, Role, Serving, Stage, Status, Subject};

use super::Run;
use crate::fleet::Number;
use crate::script::Event;

impl Run {
    /// Fires the events for the takeover and membership steps that node `number` has just reached, if it is a leader.
    pub(super) fn fire_milestones(&mut self, number: Number) -> Option<()> {
        let steps = Event::TAKEOVER.into_iter().chain(Event::MEMBERS);
        let expected: Vec<Event> = steps.filter(|event| self.triggers.expects(*event)).collect();
        let machine = self.fleet.machine(number).filter(|_| !expected.is_empty())?;
        let cluster = machine.cluster()?;
        let status = Some(cluster.status()).filter(|status| status.role == Role::Leader)?;
        let catalog = cluster.catalog();
        for event in expected {
            let holds = holds(event, &catalog, &status);
            if self.triggers.held.insert((event, machine.founder), holds) == Some(false) && holds {
                self.triggers.fire(event, || Some(number));
            }
        }
        Some(())
    }
}

fn holds(event: Event, catalog: &Catalog, status: &Status) -> bool {
    let serving = &catalog.cluster.service.serving;
    let voters = || -> BTreeSet<NodeId> {
        let voters = status.members.iter().filter(|member| member.voter_in_log);
        voters.map(|member| member.node).collect()
    };
    let members = catalog.members_change();
    match event {
        Event::Append | Event::AppendAck | Event::Ack | Event::Vote | Event::Election | Event::Start | Event::Exit => {
            false
        }
        Event::Promised | Event::PromotionAppended | Event::Promoted => false,
        Event::TakeoverPlanned => catalog.takeover().is_some(),
        Event::Fenced => matches!(serving, Serving::Fenced { .. }),
        Event::FenceRecorded => matches!(serving, Serving::TakingOver { .. }),
        Event::CaughtUp => catalog.takeover().is_some_and(|(_, takeover)| {
            let mut migrations = catalog.migrations_from(takeover.plan.cluster);
            let has_rows = |fence| migrations.all(|(.., migration)| migration.has_reached(fence));
            takeover.has_client_state && takeover.fence.is_some_and(has_rows)
        }),
        Event::HandedOver => matches!(serving, Serving::HandedOver { .. }),
        Event::Opened => {
            let mut changes = catalog.changes.values().rev();
            let last = changes.find(|change| matches!(change.subject, Subject::Takeover(_)));
            last.is_some_and(|change| change.stage == Stage::Switched)
        }
        Event::MembersPlanned => members.is_some(),
        Event::MembersSwitched => members.is_some_and(|(_, change, _)| change.stage == Stage::Switched),
        Event::JointAppended => members.is_some() && voters() != catalog.voters,
        Event::FinalAppended => members.is_some_and(|(.., roster)| voters() == roster.after),
    }
}
