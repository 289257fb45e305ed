//! A copy of the buckets, from which the operator restores while the nodes keep running.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use environment::Environment;
use host::Registry;
use machine::{Index, StateDigest};
use node::backup::restore::{Plan, Request, Target, restore};
use node::backup::{Bucket, History, Inventory};
use node::tiering::Transfer;
use node::{RestoreError, RestoreOptions};
use store::state::Backend;

use super::final_checks::SETTLE_MAX;
use super::{OPERATOR, Run};
use crate::fleet::FIRST;
use crate::oracles::watch::Finding;
use crate::world::{JournalBackend, Rng, SimBucket};

#[derive(Clone)]
pub(super) struct BackupCopy {
    pub objects: SimBucket,
    pub bucket: Bucket,
    pub transfer: Transfer,
    pub history: History,
    pub scratch: PathBuf,
    environment: Environment,
    registry: Registry,
}

impl Run {
    pub(super) fn copy_backup(&self, history: History) -> BackupCopy {
        let environment = self.operator_process.environment.clone();
        let [objects, offloaded] = [&self.fleet.bucket, &self.fleet.tier].map(|original| {
            let copy = SimBucket::new(Rng::new(1, "examined bucket"));
            original
                .iter()
                .for_each(|original| copy.state().objects.clone_from(&original.state().objects));
            copy
        });
        let store = offloaded.client(OPERATOR, &environment);
        BackupCopy {
            bucket: Bucket::new(&environment, objects.client(OPERATOR, &environment)),
            transfer: Transfer {
                directory: None,
                source: store.clone(),
                target: store,
                is_dry_run: false,
            },
            scratch: PathBuf::from(format!("/examined-{}", self.world.now())),
            registry: Registry::new(self.fleet.native.clone()),
            objects,
            history,
            environment,
        }
    }

    /// Runs `work` as the operator, and reports its failure as a violation of `invariant`.
    pub(super) fn read_backup<T: Send + 'static>(
        &mut self,
        invariant: &'static str,
        work: impl Future<Output = Result<T, RestoreError>> + Send + 'static,
    ) -> Result<T, Finding> {
        let result = self
            .run_as_operator(10 * SETTLE_MAX, work)?
            .ok_or((invariant, "the operation did not end".to_owned()))?;
        result.map_err(|error| (invariant, error.to_string()))
    }

    /// Checks that a restore to `index` succeeds, with the digest that the cluster had there.
    pub(super) fn check_restore(
        &mut self,
        invariant: &'static str,
        copy: &BackupCopy,
        index: Index,
    ) -> Result<(), Finding> {
        let restoring = copy.clone().restore(
            index,
            copy.scratch.join(self.world.now().to_string()),
            "restored".to_owned(),
        );
        let digest = self
            .read_backup(invariant, restoring)
            .map_err(|(name, what)| (name, format!("entry {index}: {what}")))?;
        let expected = self.watches.get(&FIRST).and_then(|watch| watch.digest_at(index));
        if expected.is_some_and(|expected| expected != digest) {
            return Err((invariant, format!("a restore to entry {index} has the digest {digest}")));
        }
        Ok(())
    }
}

impl BackupCopy {
    /// Lists the current epoch. Two recoveries from one survivor have the same number, so it need not be the last.
    pub async fn inventory(&self) -> Result<Inventory, RestoreError> {
        let mut epochs = self.bucket.inventories(self.history.cluster).await?.into_iter();
        epochs
            .find(|it| it.history == self.history)
            .ok_or_else(|| RestoreError::Rejected("the backup is empty".to_owned()))
    }

    /// Makes restores write to another disk.
    pub fn on_disk(mut self, disk: Arc<dyn environment::Disk>) -> Self {
        self.environment.disk = disk;
        self.bucket = Bucket::new(&self.environment, self.objects.client(OPERATOR, &self.environment));
        self
    }

    pub async fn restore(self, index: Index, data: PathBuf, name: String) -> Result<StateDigest, RestoreError> {
        let backend = |directory: &Path| {
            Ok(Arc::new(JournalBackend::open(&self.environment.disk, directory)?) as Arc<dyn Backend>)
        };
        let epochs = &[self.inventory().await?];
        let request = Request {
            plan: &Plan::find(&self.bucket, epochs, None, Target::Index(index)).await?,
            epochs,
            data: &data,
            options: RestoreOptions {
                name: &name,
                keep_tokens: true,
                reset_tls: false,
                tiering: Some(&self.transfer),
                accepts_lost_events: false,
                on_event: &drop,
            },
            registry: &self.registry,
            ignores_digests: false,
        };
        Ok(restore(&self.bucket, backend, request).await?.restored.digest)
    }
}
