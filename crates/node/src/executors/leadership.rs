//! Who leads. A leader that should not, because it is parked, short of disk, slow, out of clients' reach or about to be stopped, hands
//! over to a member that can.

use std::time::Duration;

use environment::{Environment, Moment, timeout};
use machine::codec::Codec;
use machine::{Feature, Index, NodeId};
use tracing::{info, warn};

use super::Hands;
use crate::calls::{Unfit, reaches};
use crate::limits::{PEER_CALL_TIMEOUT, REACH_INTERVAL};
use crate::peer::frames::Kind;
use crate::raft::Group;

/// How long a leader may be parked before it hands over: compiling after a restart takes less.
const PARKED_MAX: Duration = Duration::from_secs(1);
/// A leader that is slow hands over no sooner than so long after it began: where leading itself makes a node slow, each would hand over to
/// the next.
const SLOW_REIGN_MIN: Duration = Duration::from_secs(60);
/// How long it waits after an attempt before the next.
const HANDOVER_AGAIN: Duration = Duration::from_secs(10);

pub async fn run(hands: Hands) {
    let mut seen = Index::default();
    let mut reign: Option<Reign> = None;
    while hands.news(&mut seen).await {
        if !hands.group.is_leader() {
            reign = None;
            continue;
        }
        let (facts, now) = (hands.published.facts(), hands.environment.clock.now());
        let reign = reign.get_or_insert(Reign {
            began: now,
            answered: Index::default(),
            parked_since: None,
            next: now,
            brought: (now, hands.fitness.brought()),
        });
        reign.parked_since = facts.parked.as_ref().map(|_| reign.parked_since.unwrap_or(now));
        let asked = facts.catalog.cluster.members.asked_to_lead;
        // What was asked of an earlier leader is done, or was in vain.
        let is_new = |index| index > reign.answered && hands.log.term_at(index) == hands.group.reign();
        if let Some((index, node)) = asked.filter(|(index, _)| is_new(*index)) {
            reign.answered = index;
            if node != hands.node {
                hand_over_to(&hands.environment, &hands.group, hands.node, &[node]).await;
            }
            continue;
        }
        if now < reign.next {
            continue;
        }
        let (why, able) = match reign.why_not(&hands, now) {
            Some((why, asked)) => (why, able(&hands, asked).await.0),
            None if reign.is_lonely(&hands, now) => match out_of_reach(&hands).await {
                // It only asked: a reason that comes now must not wait for that.
                better if better.is_empty() => continue,
                better => ("clients do not reach it", better),
            },
            None => continue,
        };
        if !able.is_empty() {
            warn!(why, "this node should not lead: handing over");
            hand_over_to(&hands.environment, &hands.group, hands.node, &able).await;
        }
        reign.next = hands.environment.clock.now() + HANDOVER_AGAIN;
    }
}

/// The time in which this node leads.
struct Reign {
    began: Moment,
    /// The last entry that asked a member to lead, and to which this leader has answered.
    answered: Index,
    parked_since: Option<Moment>,
    /// When it may next try to hand over.
    next: Moment,
    /// How many commands clients had brought here, and when that was looked at.
    brought: (Moment, u64),
}

impl Reign {
    /// With what the others are asked then.
    fn why_not(&self, hands: &Hands, now: Moment) -> Option<(&'static str, Option<Unfit>)> {
        let parked = self.parked_since.is_some_and(|since| now - since >= PARKED_MAX);
        match () {
            () if parked => Some(("it is parked", None)),
            () if hands.published.catalog().is_drained(hands.node) => Some(("it is about to be stopped", None)),
            // Nodes of the first release cannot say whether theirs has more.
            () if !hands.published.catalog().has(Feature::Members) => None,
            () if hands.room.is_short() => Some(("its disk has too little room", None)),
            () if hands.fitness.is_slow() && now - self.began >= SLOW_REIGN_MIN => {
                let slowness = hands.fitness.slowness();
                Some(("it is slow", Some(Unfit::Slow { slowness })))
            }
            () => None,
        }
    }

    /// Whether no client has brought a command here for a while. There may be none, or none may reach this node.
    fn is_lonely(&mut self, hands: &Hands, now: Moment) -> bool {
        let (at, before) = self.brought;
        if now - at < REACH_INTERVAL {
            return false;
        }
        self.brought = (now, hands.fitness.brought());
        self.brought.1 == before && hands.published.catalog().has(Feature::Members)
    }
}

/// Those that could lead and are reached by clients, as far as a node can tell, where most members do not reach the port that this one
/// has for clients.
async fn out_of_reach(hands: &Hands) -> Vec<NodeId> {
    let (able, reached) = able(hands, Some(Unfit::OutOfReach)).await;
    if reached.iter().filter(|reached| !**reached).count() * 2 <= reached.len() {
        return Vec::new();
    }
    let catalog = hands.published.catalog();
    let mut better = Vec::new();
    for node in able {
        if reaches(&hands.environment, &catalog, node).await {
            better.push(node);
        }
    }
    better
}

/// Voters that say that they could lead, given why this one had better not, and whether they reach the port that this node has for
/// clients, where that is why. Nodes of the first release cannot be asked.
async fn able(hands: &Hands, why: Option<Unfit>) -> (Vec<NodeId>, Vec<bool>) {
    let catalog = hands.published.catalog();
    let members = hands.group.view().members;
    let is_candidate = |member: &&crate::raft::MemberView| {
        member.voter && member.alive && member.node != hands.node && !catalog.is_drained(member.node)
    };
    let (mut able, mut reached) = (Vec::new(), Vec::new());
    let asked = why.map(|why| why.to_bytes()).unwrap_or_default();
    for member in members.iter().filter(is_candidate) {
        let caller = hands.leader.caller(member.node);
        if !catalog.has(Feature::Members) {
            able.push(member.node);
        } else if let Ok(answer) = caller.call(Kind::MayLead, asked.clone(), PEER_CALL_TIMEOUT).await {
            able.push(member.node);
            reached.extend(bool::from_bytes(&answer).ok());
        }
    }
    (able, reached)
}

/// How long a voter may take to begin to lead once asked.
const HANDOVER_ATTEMPT: Duration = Duration::from_secs(1);

/// Asks the voters that are alive to lead, the one whose log has come furthest first; true when one has taken over.
///
/// After a handover request, the leader accepts no writes until a new term begins. If no member takes over, the followers' election
/// timeouts start that term. This node must not call an election: on a slow disk it may not yet know that it was replaced.
pub async fn hand_over(environment: &Environment, group: &Group, me: NodeId) -> bool {
    let voters: Vec<NodeId> = group.view().members.iter().map(|member| member.node).collect();
    hand_over_to(environment, group, me, &voters).await
}

/// The same to one of those.
pub async fn hand_over_to(environment: &Environment, group: &Group, me: NodeId, to: &[NodeId]) -> bool {
    let view = group.view();
    let mut others: Vec<_> = view
        .members
        .iter()
        .filter(|member| member.voter && member.alive && member.node != me && to.contains(&member.node))
        .collect();
    others.sort_by_key(|member| std::cmp::Reverse(member.matched));
    for member in others {
        info!(to = %member.node, "handing leadership over");
        group.hand_over(member.node).await;
        let gone = async {
            while group.is_leader() {
                environment.sleep(Duration::from_millis(5)).await;
            }
        };
        if timeout(environment, HANDOVER_ATTEMPT, gone).await.is_ok() {
            return true;
        }
    }
    false
}
