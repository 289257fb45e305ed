//! Enforces `standby-lag-max-ms`, the optional bound on what a promotion can lose.
//!
//! A standby that has promised a promotion accepts nothing more from the old leader, and the promotion then waits for the
//! bound. The confirmations of a majority of the standbys therefore give the leader a *lease*: a time before which no
//! promotion can complete. Proposals, replies, linearizable reads and calls need that lease. A follower borrows it from the
//! leader. It does not depend on who leads, so it outlasts an election.

use std::sync::Arc;
use std::time::Duration;

use environment::{Environment, Instant, channel, timeout};
use machine::log::codec::Codec;
use machine::{Body, Catalog, Index, ReadError, Setting, SubmitError};
use parking_lot::Mutex;
use tracing::{info, warn};

use crate::limits::PEER_CALL_TIMEOUT;
use crate::peer::frames::{CallFailure, Kind};
use crate::raft::{Group, LeaderCalls};
use crate::state::applied_state::AppliedState;
use crate::state::progress::Progress;

/// The time for which requests wait for a lease before the leader rejects them. It covers the first confirmation of a
/// new leader or a new bound, and a retransmission.
const GRACE: Duration = Duration::from_secs(2);
/// The delay before a follower asks for the lease again, if it has reached no leader.
const RETRY_PAUSE: Duration = Duration::from_millis(25);

/// The replicated facts on which a lease depends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Terms {
    pub bound: Duration,
    counted_at: Index,
}

impl Terms {
    /// Returns `None` if the bound is not set, or if there is no standby that could be promoted.
    pub fn of(catalog: &Catalog) -> Option<Terms> {
        let standby = &catalog.cluster.standby;
        if standby.counted.is_empty() {
            return None;
        }
        Some(Terms {
            bound: Duration::from_millis(catalog.setting(Setting::StandbyLagMaxMs)?),
            counted_at: standby.counted_at,
        })
    }
}

/// The reason why a node has no lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NoLease {
    #[error(
        "writes and linearizable reads are suspended, because a majority of the standbys lags by more than \
         standby-lag-max-ms: restore the standbys or their link, or run `seachange settings unset standby-lag-max-ms`"
    )]
    Suspended,
    #[error("no leader has confirmed that the standbys are within standby-lag-max-ms")]
    NoLeader,
}

/// A follower passes `Overloaded` on to its client. For `Unavailable`, it would wait for another leader, and then report
/// that there is none.
impl From<NoLease> for SubmitError {
    fn from(error: NoLease) -> SubmitError {
        SubmitError::Overloaded(error.to_string())
    }
}

impl From<NoLease> for ReadError {
    fn from(error: NoLease) -> ReadError {
        match error {
            NoLease::Suspended => ReadError::Unavailable(error.to_string()),
            NoLease::NoLeader => ReadError::Unconfirmed(error.to_string()),
        }
    }
}

/// This node's lease. Clones share it.
#[derive(Clone)]
pub struct LossBound(Arc<Shared>);

struct Shared {
    group: Group,
    leader: LeaderCalls,
    state: Arc<AppliedState>,
    lease: Mutex<Lease>,
    /// Wakes its waiters after each round of the monitor.
    reviewed: Progress,
    /// Held while a follower asks the leader. It has the send time of the last request that the leader has refused.
    refused_at: channel::Mutex<Option<Instant>>,
}

#[derive(Default)]
struct Lease {
    granted: Option<(Terms, Instant)>,
    /// The time since which this node has led without a lease.
    missing_since: Option<Instant>,
    is_suspended: bool,
}

impl LossBound {
    pub fn new(group: Group, leader: LeaderCalls, state: Arc<AppliedState>) -> LossBound {
        LossBound(Arc::new(Shared {
            group,
            leader,
            state,
            lease: Mutex::default(),
            reviewed: Progress::default(),
            refused_at: channel::Mutex::default(),
        }))
    }

    /// Waits until this node may release the result of a write or a read that it has applied, or send a call.
    pub async fn require(&self) -> Result<(), NoLease> {
        if self.terms().is_none() {
            return Ok(());
        }
        // The box keeps the futures of all requests small.
        let obtained = Box::pin(timeout(self.environment(), 2 * GRACE, self.obtain())).await;
        obtained.unwrap_or(Err(NoLease::NoLeader))
    }

    /// Waits until this node may propose an entry. It passes if it does not lead, because Raft then rejects the entry.
    pub async fn admit(&self) -> Result<(), NoLease> {
        if self.terms().is_none() {
            return Ok(());
        }
        match self.await_standbys().await {
            Ok(_) | Err(NoLease::NoLeader) => Ok(()),
            Err(NoLease::Suspended) => Err(NoLease::Suspended),
        }
    }

    /// Returns whether this node leads, and rejects requests without waiting.
    pub fn is_suspended(&self) -> bool {
        self.0.lease.lock().is_suspended
    }

    /// Responds to [`Kind::StandbyLease`] with the milliseconds for which the lease remains valid, or `None` if service is
    /// suspended.
    pub async fn lend(&self, request: &[u8]) -> Result<Vec<u8>, CallFailure> {
        let index = Index::from_bytes(request).map_err(CallFailure::new)?;
        // A leader that is replaying its log may not know the caller's bound yet.
        let applied = &self.0.state.applied;
        timeout(self.environment(), GRACE, applied.reach(index)).await.ok();
        if applied.get() < index {
            return Err(CallFailure::new("the leader is still applying earlier entries"));
        }
        match self.await_standbys().await {
            Ok(left) => Ok(Some(left.as_millis() as u64).to_bytes()),
            Err(NoLease::Suspended) => Ok(None::<u64>.to_bytes()),
            Err(NoLease::NoLeader) => Err(CallFailure::new("this node is not the leader")),
        }
    }

    /// Records the result of a round of the leader's monitor. `until` is `None` if no majority has confirmed the bound.
    pub(super) fn renew(&self, terms: Terms, until: Option<Instant>, now: Instant) {
        let mut lease = self.0.lease.lock();
        // A lease that was borrowed from the previous leader remains valid.
        let earlier = lease.granted.filter(|(granted, _)| *granted == terms);
        let until = until.max(earlier.map(|(_, until)| until));
        lease.granted = until.map(|until| (terms, until));
        lease.missing_since = (until <= Some(now)).then(|| lease.missing_since.unwrap_or(now));
        let is_suspended = lease.missing_since.is_some_and(|since| now - since >= GRACE);
        match (std::mem::replace(&mut lease.is_suspended, is_suspended), is_suspended) {
            (false, true) => warn!("{}", NoLease::Suspended),
            (true, false) => info!("the standbys are within standby-lag-max-ms again; service has resumed"),
            (false, false) | (true, true) => {}
        }
        drop(lease);
        self.0.reviewed.wake();
    }

    /// Records a round of the monitor in which this node does not lead, or no bound is in effect.
    pub(super) fn idle(&self, terms: Option<Terms>) {
        let mut lease = self.0.lease.lock();
        *lease = Lease {
            granted: lease.granted.filter(|(granted, _)| Some(*granted) == terms),
            ..Lease::default()
        };
        drop(lease);
        self.0.reviewed.wake();
    }

    async fn obtain(&self) -> Result<(), NoLease> {
        let started = self.now();
        loop {
            let obtained = match self.await_standbys().await {
                Err(NoLease::NoLeader) => self.borrow(started).await,
                decided => decided.map(drop),
            };
            if obtained != Err(NoLease::NoLeader) || self.now() - started >= GRACE {
                return obtained;
            }
            self.environment().sleep(RETRY_PAUSE).await;
        }
    }

    /// Waits until this node has a lease, for as long as it leads. Returns the time for which the lease remains valid.
    async fn await_standbys(&self) -> Result<Duration, NoLease> {
        let mut decided = None;
        let waiting = self.0.reviewed.until(|| {
            decided = match self.time_left(self.now()) {
                Some(left) => Some(Ok(left)),
                None if !self.0.group.is_leader() => Some(Err(NoLease::NoLeader)),
                None => self.is_suspended().then_some(Err(NoLease::Suspended)),
            };
            decided.is_some()
        });
        timeout(self.environment(), GRACE, waiting).await.ok();
        decided.unwrap_or(Err(NoLease::Suspended))
    }

    /// Obtains a lease that was valid at `started` from the leader. One request serves all callers that started before it.
    async fn borrow(&self, started: Instant) -> Result<(), NoLease> {
        let mut refused_at = self.0.refused_at.lock().await;
        let Some(terms) = self.terms().filter(|_| self.time_left(started).is_none()) else {
            return Ok(());
        };
        if *refused_at >= Some(started) {
            return Err(NoLease::Suspended);
        }
        let leader = self.0.group.other_leader().ok_or(NoLease::NoLeader)?;
        let (caller, sent_at) = (self.0.leader.caller(leader), self.now());
        let request = self.0.state.summary().applied.to_bytes();
        let response = caller.call(Kind::StandbyLease, request, PEER_CALL_TIMEOUT).await;
        let response = response.map_err(|_| NoLease::NoLeader)?;
        let Some(left_ms) = Option::<u64>::from_bytes(&response).map_err(|_| NoLease::NoLeader)? else {
            *refused_at = Some(sent_at);
            return Err(NoLease::Suspended);
        };
        let left = Duration::from_millis(left_ms).min(terms.bound);
        self.0.lease.lock().granted = Some((terms, sent_at + left));
        Ok(())
    }

    /// Returns for how long the lease is valid after `time`, if it is valid then. That is zero if no lease is needed.
    fn time_left(&self, time: Instant) -> Option<Duration> {
        let Some(terms) = self.terms() else {
            return Some(Duration::ZERO);
        };
        let (granted, until) = self.0.lease.lock().granted?;
        (granted == terms && until > time).then(|| until - time)
    }

    fn terms(&self) -> Option<Terms> {
        Terms::of(&self.0.state.catalog())
    }

    fn environment(&self) -> &Environment {
        self.0.leader.environment()
    }

    fn now(&self) -> Instant {
        self.environment().clock.now()
    }
}

/// Returns whether an entry needs no lease, because it may be needed to resume service or to maintain the nodes.
pub fn is_exempt(body: &Body, catalog: &Catalog) -> bool {
    match body.bare() {
        Body::ChangeSetting(change) => matches!(change.setting, Setting::StandbyLagMaxMs | Setting::RollingSince),
        Body::ChangeStep(step) => catalog.members_change().is_some_and(|(id, ..)| id == step.change),
        Body::PlanMembers(_)
        | Body::ReconcileMembers(_)
        | Body::ChangeAdmission(_)
        | Body::SkipEntry(_)
        | Body::ResumeCommands => true,
        other => other.any_node_may_submit(),
    }
}
