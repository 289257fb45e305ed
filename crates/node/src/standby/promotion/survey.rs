//! A standby's report of its log, and of whether the voters still work.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use machine::NodeId;

use super::Promoter;
use super::messages::StandbyState;
use crate::limits::PEER_CALL_TIMEOUT;
use crate::peer::caller::Error as CallError;
use crate::peer::frames::Kind;
use crate::raft::GroupError;

/// The time within which a voter must respond to count as running.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// The time for which running voters may be without a leader, because they may be electing one.
const ELECTION_WAIT: Duration = Duration::from_secs(3);
const PROBE_INTERVAL: Duration = Duration::from_millis(100);
/// The longest time that a survey takes on a responsive standby.
pub const SURVEY_TIME_MAX: Duration = Duration::from_secs(12);

impl Promoter {
    pub(super) async fn survey(&self) -> Result<StandbyState, GroupError> {
        let leader = self.find_leader().await;
        let state = self.own_state().await?;
        Ok(StandbyState { leader, ..state })
    }

    pub(super) async fn own_state(&self) -> Result<StandbyState, GroupError> {
        let tail = self.group.log_tail().await?;
        let summary = self.applied_state.summary();
        let unfit = match () {
            () if tail.last.0.0 == 0 => Some("it has not received any entry yet".to_owned()),
            () if self.maintenance.lifecycle().votes_from().is_some() => {
                Some("it was rebuilt, and has not caught up yet".to_owned())
            }
            () if self.maintenance.lifecycle().metadata().repair.is_some() => {
                Some("it is restarting to replace its data".to_owned())
            }
            () if summary.catalog.cluster.level > self.group.level_max() => Some("its binary is too old".to_owned()),
            () => None,
        };
        Ok(StandbyState {
            node: self.group.node(),
            last: tail.last,
            committed: tail.committed,
            era: self.fence.era(),
            epoch: summary.catalog.epoch(),
            leader: None,
            unfit,
        })
    }

    /// Returns a voter that leads, and has confirmed that with a quorum.
    async fn find_leader(&self) -> Option<NodeId> {
        let (me, started) = (self.group.node(), self.environment.clock.now());
        let mut limit = PROBE_TIMEOUT;
        loop {
            if self.group.read_index().await.is_ok() {
                return Some(me);
            }
            let heartbeats = self.group.heartbeats();
            let members = self.group.view().members;
            let voters = Vec::from_iter(members.iter().filter(|it| it.voter).map(|member| member.node));
            let probe = |node: NodeId| async move {
                let caller = self.group.caller(node);
                (node, caller.call(Kind::LogEnd, Vec::new(), limit).await)
            };
            let others = voters.iter().copied().filter(|voter| *voter != me);
            let mut probes: FuturesUnordered<_> = others.map(probe).collect();
            // During a switchover, this standby may be one of the voters.
            let mut running = usize::from(voters.contains(&me));
            while let Some((node, response)) = probes.next().await {
                match response {
                    Ok(_) => return Some(node),
                    Err(CallError::Failed(_)) => running += 1,
                    Err(CallError::Unreachable(_) | CallError::Lost | CallError::Slow(_)) => {}
                }
            }
            // A leader whose heartbeats arrive may only be slow to confirm its quorum.
            let is_heard = self.group.heartbeats() != heartbeats;
            if !is_heard && running * 2 <= voters.len() || self.environment.clock.now() - started >= ELECTION_WAIT {
                return None;
            }
            if is_heard {
                limit = PEER_CALL_TIMEOUT;
            }
            self.environment.sleep(PROBE_INTERVAL).await;
        }
    }
}
