//! Events on which a script can trigger an action, as in `on fenced kill leader`.

use std::fmt;

/// Something that happens at a node, and that a script can wait for or react to.
///
/// A step of a takeover or of a membership change occurs when a leader's state first shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    /// A leader sends entries.
    Append,
    /// A follower acknowledges entries.
    AppendAck,
    /// A client receives the acknowledgement of a command. The event's node is the leader.
    Ack,
    /// A node grants its vote.
    Vote,
    /// A node becomes leader.
    Election,
    /// A node begins to serve.
    Start,
    /// A process exits.
    Exit,
    /// The new cluster has applied the plan of a takeover.
    TakeoverPlanned,
    /// The old cluster has applied the fence.
    Fenced,
    /// The new cluster has recorded the fence.
    FenceRecorded,
    /// The new cluster has all rows and client state, and is about to request the handover.
    CaughtUp,
    /// The old cluster has handed over.
    HandedOver,
    /// The new cluster serves.
    Opened,
    /// The plan of a membership change is applied.
    MembersPlanned,
    /// The new voters have caught up, and Raft may change its configuration.
    MembersSwitched,
    /// The joint configuration is appended.
    JointAppended,
    /// The final configuration is appended.
    FinalAppended,
    /// A standby has durably promised a new era.
    Promised,
    /// The standby with the latest log has appended a promotion.
    PromotionAppended,
    /// A promotion is committed.
    Promoted,
}

impl Event {
    /// The events of Raft and of processes.
    pub const CONSENSUS: [Event; 7] = [
        Event::Append,
        Event::AppendAck,
        Event::Ack,
        Event::Vote,
        Event::Election,
        Event::Start,
        Event::Exit,
    ];

    /// The steps of a takeover, in order.
    pub const TAKEOVER: [Event; 6] = [
        Event::TakeoverPlanned,
        Event::Fenced,
        Event::FenceRecorded,
        Event::CaughtUp,
        Event::HandedOver,
        Event::Opened,
    ];

    /// The steps of a membership change, in order.
    pub const MEMBERS: [Event; 4] = [
        Event::MembersPlanned,
        Event::MembersSwitched,
        Event::JointAppended,
        Event::FinalAppended,
    ];

    /// The steps of a promotion, in order.
    pub const PROMOTION: [Event; 3] = [Event::Promised, Event::PromotionAppended, Event::Promoted];

    pub(super) fn name(self) -> &'static str {
        match self {
            Event::Append => "append",
            Event::AppendAck => "append-ack",
            Event::Ack => "ack",
            Event::Vote => "vote",
            Event::Election => "election",
            Event::Start => "start",
            Event::Exit => "exit",
            Event::TakeoverPlanned => "takeover-planned",
            Event::Fenced => "fenced",
            Event::FenceRecorded => "fence-recorded",
            Event::CaughtUp => "caught-up",
            Event::HandedOver => "handed-over",
            Event::Opened => "opened",
            Event::MembersPlanned => "members-planned",
            Event::MembersSwitched => "members-switched",
            Event::JointAppended => "joint-appended",
            Event::FinalAppended => "final-appended",
            Event::Promised => "promised",
            Event::PromotionAppended => "promotion-appended",
            Event::Promoted => "promoted",
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}
