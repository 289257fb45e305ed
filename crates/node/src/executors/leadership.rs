//! Leadership transfer. A leader hands over to a suitable member if it is parked, low on disk space, slow, unreachable
//! by clients or being drained.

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

/// Maximum time that a leader may be parked before it hands over. Compiling modules after a restart takes less time.
const PARKED_MAX: Duration = Duration::from_secs(1);
/// Minimum time as leader before a handover for slowness. If leading itself makes a node slow, leadership would
/// otherwise rotate continuously.
const SLOW_REIGN_MIN: Duration = Duration::from_secs(60);
/// Delay between handover attempts.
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
        // Ignore requests from earlier terms, which have already succeeded or failed.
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
                // This was only a probe, so do not delay a handover for another reason.
                better if better.is_empty() => continue,
                better => ("clients cannot reach it", better),
            },
            None => continue,
        };
        if !able.is_empty() {
            warn!(why, "this node is unfit to lead; transferring leadership");
            hand_over_to(&hands.environment, &hands.group, hands.node, &able).await;
        }
        reign.next = hands.environment.clock.now() + HANDOVER_AGAIN;
    }
}

/// State for one period during which this node is the leader.
struct Reign {
    began: Moment,
    /// Index of the last leadership transfer request that this leader has handled.
    answered: Index,
    parked_since: Option<Moment>,
    /// Earliest time of the next handover attempt.
    next: Moment,
    /// The time of the last sample, and the number of commands received directly from clients until then.
    brought: (Moment, u64),
}

impl Reign {
    /// Returns the reason why this node should not lead, if any, and the condition to send to the candidates.
    fn why_not(&self, hands: &Hands, now: Moment) -> Option<(&'static str, Option<Unfit>)> {
        let parked = self.parked_since.is_some_and(|since| now - since >= PARKED_MAX);
        match () {
            () if parked => Some(("it is parked", None)),
            () if hands.published.catalog().is_drained(hands.node) => Some(("it is about to be stopped", None)),
            // Nodes of the first release cannot report whether they have more disk space.
            () if !hands.published.catalog().has(Feature::Members) => None,
            () if hands.room.is_short() => Some(("it is low on disk space", None)),
            () if hands.fitness.is_slow() && now - self.began >= SLOW_REIGN_MIN => {
                let slowness = hands.fitness.slowness();
                Some(("it is slow", Some(Unfit::Slow { slowness })))
            }
            () => None,
        }
    }

    /// Returns whether no client has sent a command directly to this node recently. Either there are no clients, or
    /// they cannot reach this node.
    fn is_lonely(&mut self, hands: &Hands, now: Moment) -> bool {
        let (at, before) = self.brought;
        if now - at < REACH_INTERVAL {
            return false;
        }
        self.brought = (now, hands.fitness.brought());
        self.brought.1 == before && hands.published.catalog().has(Feature::Members)
    }
}

/// If most members cannot connect to this node's client port, returns the candidates whose client ports this node can
/// reach. Otherwise returns no candidates.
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

/// Returns the voters that report that they could lead, given this node's reason for handing over. If the reason is
/// reachability, also returns whether each of them can reach this node's client port. Nodes of the first release cannot
/// be queried, and are assumed to be able to lead.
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

/// Timeout for a voter to take over after a transfer request.
const HANDOVER_ATTEMPT: Duration = Duration::from_secs(1);

/// Transfers leadership to a live voter, trying the most up-to-date voter first. Returns true if one took over.
///
/// After a handover request, the leader accepts no writes until a new term begins. If no member takes over, the
/// followers' election timeouts start that term. This node must not call an election: on a slow disk it may not yet
/// know that it was replaced.
pub async fn hand_over(environment: &Environment, group: &Group, me: NodeId) -> bool {
    let voters: Vec<NodeId> = group.view().members.iter().map(|member| member.node).collect();
    hand_over_to(environment, group, me, &voters).await
}

/// Like [`hand_over`], but considers only the members in `to`.
pub async fn hand_over_to(environment: &Environment, group: &Group, me: NodeId, to: &[NodeId]) -> bool {
    let view = group.view();
    let mut others: Vec<_> = view
        .members
        .iter()
        .filter(|member| member.voter && member.alive && member.node != me && to.contains(&member.node))
        .collect();
    others.sort_by_key(|member| std::cmp::Reverse(member.matched));
    for member in others {
        info!(to = %member.node, "transferring leadership");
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
