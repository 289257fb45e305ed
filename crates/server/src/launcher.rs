//! Starts the instances of a node: the first, those after an in-process restart, and that of a new member in the data
//! directory of a removed one.

use std::sync::Arc;

use environment::{BoxFuture, Environment};
use node::StartError;
use tracing::warn;

use super::assemble::{Assembled, Binary, Error, OpenState, assemble, real_state};
use super::config::{Config, Options};
use super::reuse;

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
            if !self.options.founding.reuse_removed {
                return self.assemble().await;
            }
            if reuse::is_pending(&*self.environment.disk, &self.config.data).map_err(|error| self.disk_error(&error))? {
                self.set_aside()?;
            }
            match self.assemble().await {
                Err(error) if error.removed().is_some() => self.start_as_new_member().await,
                started => started,
            }
        })
    }

    pub async fn assemble(&self) -> Result<Assembled, Error> {
        let (disk, data) = (&*self.environment.disk, &self.config.data);
        let mut options = self.options.clone();
        if options.founding.bootstrap && reuse::has_old_data(disk, data).map_err(|error| self.disk_error(&error))? {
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

    pub async fn start_as_new_member(&self) -> Result<Assembled, Error> {
        self.set_aside()?;
        self.assemble().await
    }

    fn set_aside(&self) -> Result<(), Error> {
        let moved = reuse::set_aside(
            &*self.environment.disk,
            &self.config.data,
            self.environment.clock.wall_ms(),
        );
        let old_data = moved.map_err(|error| match error.kind() {
            std::io::ErrorKind::WouldBlock => StartError::InUse(self.config.data.clone()).into(),
            _ => self.disk_error(&error),
        })?;
        warn!(
            target: log_target!(),
            old_data = %old_data.display(),
            "the data directory belonged to a removed member: its data was set aside, and this node joins as a new member"
        );
        Ok(())
    }

    fn disk_error(&self, error: &dyn std::fmt::Display) -> Error {
        let data = self.config.data.display();
        StartError::Store(format!("cannot prepare the data directory {data}: {error}")).into()
    }
}
