//! Repairs the data directory of a starting node from the other members (docs/adr/0008).
//!
//! Nothing is changed until a quorum has confirmed a leader without this node, so the files remain available for a recovery.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;

use environment::{BoxFuture, Listener};
use futures::future::{Either, select};
use machine::{Feature, NodeId};
use store::format::identity::{self, StoredIdentity};
use store::format::{Repair, rejoin};
use store::log;
use tracing::{error, warn};

use super::open::OpenError;
use crate::lifecycle::founding::{join, survey};
use crate::lifecycle::node::{Config, StartError, Wait};
use crate::limits::REBUILD_RETRY;
use crate::members::recovery;
use crate::partial_repair::{self, Mode, Provider};
use crate::peer;
use crate::peer::dismissal::Dismissed;
use crate::peer::frames::Hello;
use crate::peer::startup_listener::{RepairReads, StartupListener};
use crate::state::lifecycle::{
    CONFLICT_FILE, has_diverged, is_only_behind, is_rebuild_ordered, removal, report_log_damage, request_log_repair,
    unrepairable,
};
use crate::storage::repair::{
    RepairContext, RepairError, Scope, await_leader, await_source, install_received, rebuild, set_log_aside,
};

const CONFLICT_BYTES_MAX: usize = 4096;

/// The repairs of one attempt to open the data directory.
pub(super) struct Repairs<'a> {
    pub config: &'a Config,
    pub listener: &'a dyn Listener,
    pub context: RepairContext<'a>,
}

impl Repairs<'_> {
    /// Never returns if the node has recorded a conflict. It ignores even its removal, after which its data would be deleted.
    pub async fn hold_if_conflicting(&self) -> Result<(), RepairError> {
        let (disk, path) = (&*self.context.environment.disk, self.config.data.join(CONFLICT_FILE));
        if !disk.exists(&path)? {
            return Ok(());
        }
        let reason =
            String::from_utf8_lossy(&disk.read_whole(&path, CONFLICT_BYTES_MAX)?).replace(char::is_control, " ");
        error!(
            code = crate::log_code::HISTORY_CONFLICT,
            reason, "this node keeps its files and does not serve: see docs/runbooks/conflicting-histories.md"
        );
        self.config.report(Wait::Conflict(reason));
        StartupListener::new(self.context.environment)
            .reject_during(self.listener, pending())
            .await
    }

    /// Performs the repair that the local metadata requests.
    pub async fn run_pending(&self) -> Result<(), OpenError> {
        let (context, hello) = (&self.context, self.hello());
        let repair = context.lifecycle.metadata().repair;
        if repair.is_some() {
            self.invalidate_recovery_plan()?;
        }
        match repair {
            None => Ok(()),
            Some(Repair::Install) => Ok(install_received(context).await?),
            Some(Repair::Rebuild { reason }) if has_diverged(&context.lifecycle.metadata()) => {
                self.while_member(rebuild(context, &hello, &reason, Scope::State(None)))
                    .await
            }
            Some(Repair::Rebuild { reason }) => {
                let registry = &self.config.registry;
                let partially = || -> BoxFuture<'_, _> {
                    Box::pin(async move { Ok(partial_repair::run(context, registry, Mode::Online).await?.is_some()) })
                };
                let work = rebuild(context, &hello, &reason, Scope::State(Some(&partially)));
                self.while_serving(Provider::of_waiting_node(context, registry), work)
                    .await
            }
            Some(Repair::RebuildAll { reason }) => {
                let is_log_intact = is_only_behind(&context.lifecycle.metadata());
                let scope = if is_log_intact { Scope::Outdated } else { Scope::All };
                self.while_member(rebuild(context, &hello, &reason, scope)).await
            }
        }
    }

    /// Returns the damage if the log's completeness cannot be checked. A single node only warns, because nothing could repair it.
    pub fn lost_end(&self) -> Result<Option<String>, RepairError> {
        let context = &self.context;
        let damage = log::lost_end(
            &*context.environment.disk,
            &self.config.data.join("log"),
            context.identity,
        )?;
        if context.lifecycle.knows_others(context.identity.node) {
            return Ok(damage);
        }
        damage.inspect(|damage| warn!("{damage}"));
        Ok(None)
    }

    /// Waits until the damaged log can be replaced, and then requests a full rebuild.
    pub async fn replace_log(&self, damage: &str) -> Result<(), OpenError> {
        self.report(damage)?;
        self.while_member(await_source(&self.context, &self.hello(), damage))
            .await?;
        Ok(self.request_rebuild(damage)?)
    }

    /// Gives the node a new id if it has lost its vote. It could otherwise vote twice in a term that the leader has not seen.
    pub async fn replace_lost_vote(&mut self, identity: &mut StoredIdentity) -> Result<(), OpenError> {
        let Some(damage) = self.lost_vote()? else {
            return Ok(());
        };
        self.report(&damage)?;
        let (_, _, level) = self
            .while_member(await_source(&self.context, &self.hello(), &damage))
            .await?;
        if level.max(identity.level) >= Feature::Members.level() {
            self.invalidate_recovery_plan()?;
            *identity = self.while_member(self.rejoin(*identity, &damage)).await?;
            self.context.identity = (*identity).into();
        } else if !is_rebuild_ordered(&self.context.lifecycle.metadata()) {
            return Err(OpenError::Other(StartError::LogDamaged(format!(
                "{damage}, and a cluster at level 1 cannot replace a member. Make sure that all other voters are running, run \
                 `seachange rebuild --data {}`, and start the node again",
                self.config.data.display()
            ))));
        }
        Ok(())
    }

    /// A repair can replace the log that an interrupted recovery has extended.
    fn invalidate_recovery_plan(&self) -> Result<(), RepairError> {
        Ok(recovery::extension::forget(
            self.context.environment,
            &self.config.data,
        )?)
    }

    fn lost_vote(&self) -> Result<Option<String>, RepairError> {
        let (disk, data) = (&*self.context.environment.disk, &self.config.data);
        if rejoin::read(disk, data)?.former.contains(&self.context.identity.node) {
            return Ok(Some("this node has lost its vote file".to_owned()));
        }
        Ok(log::lost_vote(disk, &data.join("log"), self.context.identity)?)
    }

    /// Logs the damage, and fails if there is no other member.
    fn report(&self, damage: &str) -> Result<(), OpenError> {
        report_log_damage(damage);
        if self.context.peers().is_empty() {
            return Err(OpenError::Other(StartError::LogDamaged(unrepairable(
                &self.config.data,
                damage,
            ))));
        }
        Ok(())
    }

    /// Registers a new member, and assigns the directory to it. After a crash, the next start repeats every step.
    async fn rejoin(&self, old: StoredIdentity, damage: &str) -> Result<StoredIdentity, RepairError> {
        let (environment, data) = (self.context.environment, &self.config.data);
        let nonce = rejoin::begin(&*environment.disk, data, old.node, environment.chance.next_u64())?;
        self.request_rebuild(damage)?;
        let new = StoredIdentity {
            node: self.register(nonce, damage).await,
            nonce,
            ..old
        };
        self.context
            .lifecycle
            .update_metadata(|metadata| drop(metadata.peers.remove(&old.node)))?;
        set_log_aside(self.context.lifecycle, true)?;
        log::begin(&*environment.disk, &data.join("log"), new.into())?;
        identity::write(&*environment.disk, data, &new)?;
        warn!(former = %old.node, node = %new.node, "this node has lost its vote, and has rejoined under a new id");
        Ok(new)
    }

    async fn register(&self, nonce: u64, damage: &str) -> NodeId {
        let (environment, mut logged) = (self.context.environment, String::new());
        loop {
            let (leader, _) = await_leader(&self.context, &self.hello(), damage).await;
            let surveyed = survey::survey_address(environment, &leader).await;
            let member = surveyed
                .members()
                .find(|(_, cluster)| *cluster == self.context.identity.cluster);
            if let Some(member) = member {
                let reason = match join::register(self.config, environment, member, nonce).await {
                    Ok(node) => return node,
                    Err(error) => {
                        format!("{damage}. The node must rejoin under a new id, but was not admitted: {error}")
                    }
                };
                if std::mem::replace(&mut logged, reason.clone()) != reason {
                    warn!(reason, "this node is waiting to be repaired");
                }
                self.config.report(Wait::Repair(reason));
            }
            environment.sleep(REBUILD_RETRY).await;
        }
    }

    fn request_rebuild(&self, damage: &str) -> Result<(), RepairError> {
        Ok(self
            .context
            .lifecycle
            .update_metadata(|metadata| request_log_repair(metadata, damage))?)
    }

    fn hello(&self) -> Hello {
        Hello::new(self.context.identity.cluster, self.context.identity.node)
    }

    /// Runs `work`, and rejects peers meanwhile. Fails if this node was removed, because it can then never be repaired.
    async fn while_member<T>(&self, work: impl Future<Output = Result<T, RepairError>>) -> Result<T, OpenError> {
        self.while_serving(None, work).await
    }

    /// Like [`Repairs::while_member`], but lets the other members read this node's intact data.
    async fn while_serving<T>(
        &self,
        reads: Option<Arc<dyn RepairReads>>,
        work: impl Future<Output = Result<T, RepairError>>,
    ) -> Result<T, OpenError> {
        let (port, removed) = (
            StartupListener::new(self.context.environment).serving(reads),
            pin!(self.await_removal()),
        );
        match port.reject_during(self.listener, select(Box::pin(work), removed)).await {
            Either::Left((done, _)) => Ok(done?),
            Either::Right((reason, _)) => Err(OpenError::Other(StartError::Removed(removal(
                &reason,
                &self.config.data,
            )))),
        }
    }

    async fn await_removal(&self) -> String {
        loop {
            self.context.environment.sleep(REBUILD_RETRY).await;
            for address in self.context.peers() {
                let called = peer::connect(self.context.environment, &address, &self.hello()).await;
                let dismissed = called.err().and_then(|error| Dismissed::of(&error));
                let lifecycle = self.context.lifecycle;
                if let Some(dismissed) = dismissed.filter(|dismissed| dismissed.binds(lifecycle.promises().era())) {
                    if let Some(notice) = &dismissed.supersession {
                        lifecycle.superseded(notice);
                    }
                    return dismissed.reason;
                }
            }
        }
    }
}
