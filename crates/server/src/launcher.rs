//! Starts the instances of a node: the first, those after an in-process restart, and that of a new member in the data
//! directory of a removed or superseded one.

use std::io;
use std::path::Path;
use std::sync::Arc;

use environment::channel::oneshot;
use environment::{BoxFuture, Disk, Environment};
use host::Registry;
use node::StartError;
use store::format::IDENTITY_FILE;
use store::format::supersession::{self, STANDBY_JOIN_FILE, SUPERSEDED_FILE};
use tracing::warn;

use super::assemble::{Assembled, Binary, Error, OpenState, assemble, real_state};
use super::config::{Config, Options};
use super::reuse;
use super::standby::rejoin;

/// A node's dependencies other than its environment.
#[derive(Clone)]
pub struct Dependencies {
    /// Opens the node's state store.
    pub state: OpenState,
    /// Called each time the node starts serving.
    pub began: Arc<dyn Fn(&Assembled) + Send + Sync>,
}

impl Dependencies {
    pub fn real(config: &Config) -> Dependencies {
        Dependencies {
            state: real_state(config),
            began: Arc::new(|_| ()),
        }
    }
}

/// Everything that is needed to start an instance of the node.
pub(super) struct Launcher {
    pub config: Config,
    pub options: Options,
    pub environment: Environment,
    pub binary: Binary,
    pub dependencies: Dependencies,
}

impl Launcher {
    pub fn start(&self) -> BoxFuture<'_, Result<Assembled, Error>> {
        Box::pin(async move {
            self.require_cluster_to_rejoin()?;
            let may_reuse = self.options.founding.reuse_removed;
            if may_reuse && self.check(reuse::is_pending)? {
                self.vacate(may_reuse)?;
            }
            self.launch(may_reuse).await
        })
    }

    /// Starts an instance. If it turns out to be a former member, starts a new member if [`Launcher::vacate`] allows that.
    pub async fn launch(&self, may_reuse: bool) -> Result<Assembled, Error> {
        loop {
            if self.check(rejoin::is_joining)? {
                self.export_lost_entries().await;
            }
            match self.assemble().await {
                Err(error) if error.removed().is_some() && self.vacate(may_reuse)? => {}
                started => return started,
            }
        }
    }

    /// Sets a former member's data aside, if the flags allow that. Returns whether it did.
    pub fn vacate(&self, may_reuse: bool) -> Result<bool, Error> {
        let founding = &self.options.founding;
        if !self.check(supersession::is_marked)? {
            return if may_reuse {
                self.set_aside().map(|()| true)
            } else {
                Ok(false)
            };
        }
        if !founding.rejoin && !founding.reuse_removed {
            return Ok(false);
        }
        let now_ms = self.environment.clock.wall_ms();
        rejoin::set_aside(&*self.environment.disk, &self.config.data, now_ms)
            .map_err(|error| self.disk_error(&error))?;
        warn!(
            target: log_target!(),
            "a promotion of the standbys has replaced this node's history: its data was set aside, and it rejoins as a standby"
        );
        Ok(true)
    }

    /// Fails if `--rejoin` would found a cluster, for example because the wrong directory was given.
    fn require_cluster_to_rejoin(&self) -> Result<(), Error> {
        if !self.options.founding.rejoin || self.config.join.is_some() {
            return Ok(());
        }
        for name in [IDENTITY_FILE, SUPERSEDED_FILE, STANDBY_JOIN_FILE] {
            if self.check(|disk, data| disk.exists(&data.join(name)))? {
                return Ok(());
            }
        }
        let data = self.config.data.display();
        let reason = format!(
            "cannot rejoin, because {data} contains no node: correct --data, or add --join. To create a cluster, omit --rejoin"
        );
        Err(StartError::FoundingRefused(reason).into())
    }

    /// Writes the export beside the old data. A failure is only logged, because the old data still has everything.
    async fn export_lost_entries(&self) {
        let Ok(Some(old_data)) = rejoin::old_data(&*self.environment.disk, &self.config.data) else {
            return;
        };
        let (done, exported) = oneshot::channel();
        let (environment, directory) = (self.environment.clone(), old_data.clone());
        let (registry, reserve_bytes) = (
            Registry::new(self.binary.native.clone()),
            self.config.limits.disk_reserve_bytes,
        );
        self.environment.spawn_worker("replay", async move {
            // The start may have been cancelled.
            done.send(rejoin::export(&environment, &registry, &directory, reserve_bytes))
                .ok();
        });
        match exported
            .await
            .unwrap_or_else(|_| Err(io::Error::other("the replay panicked")))
        {
            Ok(None) => {}
            Ok(Some(summary)) => warn!(
                target: log_target!(),
                file = %old_data.join(rejoin::EXPORT_FILE).display(),
                commands = summary.counts.commands,
                is_complete = summary.gaps.is_empty(),
                "exported the entries that the promotion has lost; the old data remains until you delete it"
            ),
            Err(error) => warn!(
                target: log_target!(),
                %error,
                old_data = %old_data.display(),
                "cannot export the entries that the promotion has lost: run `seachange standby lost` on the old data"
            ),
        }
    }

    fn check(&self, holds: impl FnOnce(&dyn Disk, &Path) -> io::Result<bool>) -> Result<bool, Error> {
        holds(&*self.environment.disk, &self.config.data).map_err(|error| self.disk_error(&error))
    }

    async fn assemble(&self) -> Result<Assembled, Error> {
        let (disk, data) = (&*self.environment.disk, &self.config.data);
        let mut options = self.options.clone();
        if options.founding.bootstrap && self.check(reuse::has_old_data)? {
            options.founding.bootstrap = false;
        }
        let (environment, state) = (self.environment.clone(), self.dependencies.state.clone());
        let instance = assemble(&self.config, &options, environment, self.binary.clone(), state).await?;
        if let Some(retention) = self.config.keep_removed
            && let Err(error) = reuse::purge_expired(disk, data, retention, self.environment.clock.wall_ms())
        {
            warn!(target: log_target!(), %error, "the data of a removed member must be deleted manually");
        }
        Ok(instance)
    }

    fn set_aside(&self) -> Result<(), Error> {
        let moved = reuse::set_aside(
            &*self.environment.disk,
            &self.config.data,
            self.environment.clock.wall_ms(),
        );
        let old_data = moved.map_err(|error| self.disk_error(&error))?;
        warn!(
            target: log_target!(),
            old_data = %old_data.display(),
            "the data directory belonged to a removed member: its data was set aside, and this node joins as a new member"
        );
        Ok(())
    }

    fn disk_error(&self, error: &io::Error) -> Error {
        if error.kind() == io::ErrorKind::WouldBlock {
            return StartError::InUse(self.config.data.clone()).into();
        }
        let data = self.config.data.display();
        StartError::Store(format!("cannot prepare the data directory {data}: {error}")).into()
    }
}
