//! The entry of an empty node into a cluster: it joins an existing one, or founds one.
//!
//! The node surveys its join addresses in rounds. If a member responds, the node can only join. With `bootstrap`, the
//! first founder in the sorted list founds a cluster once every founder is empty and has nominated it. Nothing is
//! written while the node waits, so a crash at any point leaves either an empty node or a member.

mod compat;
mod decision;
pub(super) mod join;
pub(super) mod standby_join;
pub(super) mod survey;

use std::collections::BTreeSet;
use std::time::Duration;

use environment::{Environment, Instant, Listener};
use machine::{ClusterId, NodeId};
use tracing::{info, warn};

use super::node::{Config, FoundingRefusal, StartError, Wait};
use crate::peer::empty_node::EmptyNode;
use crate::peer::seed::Seed;
use crate::peer::startup_listener::StartupListener;
use decision::{Blocker, Founders};
use survey::{Surveyed, survey};

/// Pause between two rounds.
const ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// Number of consecutive rounds that end in a rejection before the start fails.
const REJECTIONS_MAX: u32 = 30;
/// Time for which all founders must stay empty. Surviving members that are not founders call them in this time.
const QUIET_PERIOD: Duration = Duration::from_secs(3);
/// Minimum interval between similar warnings. A reason can contain the duration of a request, which always changes.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// Time after which a cluster without a leader is reported as having lost its quorum.
const ELECTION_GRACE: Duration = Duration::from_secs(5);

/// The way in which an empty node enters a cluster.
pub enum Outcome {
    Found,
    Joined(ClusterId, NodeId),
}

/// A function that stores the node's nonce durably, so that a retry after a crash gets the same node id.
pub type StoreNonce<'a> = &'a (dyn Fn() -> Result<(), StartError> + Sync);

/// Waits until this node has joined a cluster, or may found one. Calls `store_nonce` before the first join request.
///
/// # Errors
/// Fails if the cluster keeps rejecting the node, if the node could only join itself, or if the founding check refuses.
pub async fn enter(
    config: &Config,
    environment: &Environment,
    listener: &dyn Listener,
    nonce: u64,
    store_nonce: StoreNonce<'_>,
) -> Result<Outcome, StartError> {
    if config.join.is_empty() && config.founding_check.is_none() {
        return Ok(Outcome::Found);
    }
    let addresses: BTreeSet<String> = config.join.iter().map(|address| address.to_lowercase()).collect();
    let addresses: Vec<String> = addresses.into_iter().collect();
    let instance = environment.chance.next_u64();
    let status = EmptyNode {
        instance,
        founders: if config.bootstrap {
            addresses.clone()
        } else {
            Vec::new()
        },
        nominee: None,
    };
    let port = StartupListener::of_empty_node(environment, status);
    let newcomer = Newcomer {
        config,
        environment,
        port: &port,
        addresses,
        instance,
        nonce,
        store_nonce: Some(store_nonce),
        streaks: Streaks::default(),
    };
    port.reject_during(listener, newcomer.run()).await
}

/// An empty node that waits to enter a cluster.
struct Newcomer<'a> {
    config: &'a Config,
    environment: &'a Environment,
    port: &'a StartupListener,
    /// The join addresses, sorted.
    addresses: Vec<String>,
    instance: u64,
    nonce: u64,
    /// `None` once the nonce is stored.
    store_nonce: Option<StoreNonce<'a>>,
    streaks: Streaks,
}

/// The conditions that have held in every round up to the previous one. A round resets those that it does not renew.
#[derive(Default, Clone, Copy)]
struct Streaks {
    rejections: u32,
    leaderless_since: Option<Instant>,
    elected_since: Option<Instant>,
}

/// The reason why a round did not get the node into a cluster.
enum Setback {
    Wait(String),
    Fail(StartError),
}

impl From<Blocker> for Setback {
    fn from(blocker: Blocker) -> Setback {
        Setback::Wait(blocker.to_string())
    }
}

fn differ_only_in_numbers(first: &str, second: &str) -> bool {
    let is_text = |character: &char| !character.is_ascii_digit();
    first.chars().filter(is_text).eq(second.chars().filter(is_text))
}

impl Newcomer<'_> {
    async fn run(mut self) -> Result<Outcome, StartError> {
        let (mut reported, mut reported_at) = (String::new(), self.environment.clock.now());
        loop {
            match self.round().await {
                Ok(outcome) => return Ok(outcome),
                Err(Setback::Fail(error)) => return Err(error),
                Err(Setback::Wait(reason)) if reason == reported => {}
                Err(Setback::Wait(reason)) => {
                    let now = self.environment.clock.now();
                    if !differ_only_in_numbers(&reason, &reported) || now - reported_at >= WARNING_INTERVAL {
                        warn!(reason, "this node is waiting to join or found a cluster");
                        reported_at = now;
                    }
                    self.config.report(Wait::Cluster(reason.clone()));
                    reported = reason;
                }
            }
            self.environment.sleep(ROUND_INTERVAL).await;
        }
    }

    async fn round(&mut self) -> Result<Outcome, Setback> {
        if self.addresses.is_empty() {
            return self.check_founding().await.map(|()| Outcome::Found);
        }
        let before = std::mem::take(&mut self.streaks);
        let survey = survey(self.environment, &self.addresses).await;
        // The nomination is withdrawn before any join request. Otherwise, a founder that is wiped while the request is
        // in flight could found a second cluster.
        self.port.nominate(None);
        let members = decision::members(&survey)?;
        if !members.is_empty() {
            return self.join(&members, before).await;
        }
        if let Some((seed, reason)) = decision::rejected_by_all(&survey, self.instance) {
            return Err(self.rejected(seed, reason.to_owned(), before));
        }
        if self.config.bootstrap {
            return self.found(&survey, before).await;
        }
        if decision::is_only_itself(&survey, self.instance, &self.config.peer_address) {
            return Err(Setback::Fail(StartError::JoinsItself(self.addresses.join(","))));
        }
        Err(decision::no_member(&survey).into())
    }

    async fn join(&mut self, members: &[(&Seed, ClusterId)], before: Streaks) -> Result<Outcome, Setback> {
        let era = standby_join::era(self.config, self.environment).map_err(Setback::Fail)?;
        let Some((seed, cluster)) = join::with_quorum(self.environment, members, era).await else {
            if era.is_some() {
                return Err(Blocker::NoPromotedLeader.into());
            }
            let now = self.environment.clock.now();
            let since = *self
                .streaks
                .leaderless_since
                .insert(before.leaderless_since.unwrap_or(now));
            let address = members[0].0.address.clone();
            return Err(if now - since < ELECTION_GRACE {
                Blocker::NoLeader(address).into()
            } else {
                Blocker::NoQuorum(address).into()
            });
        };
        if let Some(store_nonce) = self.store_nonce.take() {
            store_nonce().map_err(Setback::Fail)?;
        }
        match join::register(self.config, self.environment, (seed, cluster), self.nonce).await {
            Ok(node) => {
                info!(%node, cluster = format!("{:x}", cluster.0), "joined a cluster");
                Ok(Outcome::Joined(cluster, node))
            }
            Err(error) => {
                let reason = error.to_string();
                let is_paused = join::is_paused(self.environment, seed).await;
                // A paused cluster admits the node as soon as it is resumed, so that rejection does not count.
                if is_paused.unwrap_or_else(|_| compat::means_paused(&reason)) {
                    return Err(self.rejected(seed, reason, Streaks::default()));
                }
                Err(self.rejected(seed, reason, before))
            }
        }
    }

    fn rejected(&mut self, seed: &Seed, reason: String, before: Streaks) -> Setback {
        self.streaks.rejections = before.rejections + 1;
        let address = seed.address.clone();
        if self.streaks.rejections < REJECTIONS_MAX {
            Blocker::NotAdmitted { address, reason }.into()
        } else {
            Setback::Fail(StartError::Join { address, reason })
        }
    }

    async fn found(&mut self, survey: &[Surveyed], before: Streaks) -> Result<Outcome, Setback> {
        let founders = Founders::of(survey, &self.config.peer_address)?;
        self.rule_out_survivors().await?;
        self.port.nominate(Some(founders.nominee()));
        founders.elect(self.instance)?;
        let now = self.environment.clock.now();
        let since = *self.streaks.elected_since.insert(before.elected_since.unwrap_or(now));
        if now - since < QUIET_PERIOD {
            return Err(founders.nominated().into());
        }
        self.check_founding().await?;
        // The check can take long.
        self.rule_out_survivors().await?;
        info!(
            founders = self.addresses.join(","),
            "all founders are empty: founding a cluster"
        );
        Ok(Outcome::Found)
    }

    /// Fails if a member has called this node, unless its address now responds as an empty node. A member that stopped
    /// responding still counts, because survivors are stopped for a recovery.
    ///
    /// The node does not join through such a caller, which may belong to an unrelated cluster that used this address.
    async fn rule_out_survivors(&self) -> Result<(), Blocker> {
        for surveyed in survey(self.environment, &self.port.member_callers()).await {
            if surveyed.empty_nodes().next().is_none() {
                return Err(Blocker::Survivor(surveyed.address));
            }
            self.port.forget_caller(&surveyed.address);
        }
        Ok(())
    }

    async fn check_founding(&self) -> Result<(), Setback> {
        let Some(check) = &self.config.founding_check else {
            return Ok(());
        };
        check().await.map_err(|refusal| match refusal {
            FoundingRefusal::Wait(reason) => Setback::Wait(reason),
            FoundingRefusal::Refuse(reason) => Setback::Fail(StartError::FoundingRefused(reason)),
        })
    }
}
