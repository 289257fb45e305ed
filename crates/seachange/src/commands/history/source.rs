//! Replays a temporary copy of a node's log or of a continuous backup.

use std::path::PathBuf;
use std::time::Duration;

use client::Admin;
use environment::{Environment, Instant};
use host::Registry;
use machine::{ClusterId, Index, StateDigest};
use node::backup::restore::Target;
use node::replay::{Archive, Replay, Step};

use super::Point;
use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::home;
use crate::cli::output::{self, Progress};
use crate::commands::backup::source::BucketFlags;
use crate::commands::storage::replay::copying::{self, Copied};
use crate::commands::storage::replay::{explain, from_backup};

/// The interval at which a replay shows its progress and can be interrupted.
const PAUSE_INTERVAL: Duration = Duration::from_millis(100);

/// The flags that select a backup instead of a node's log.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct BackupFlags {
    /// Read the history from this continuous backup instead of a node's log
    #[arg(long, value_name = "URL", value_parser = home::path())]
    pub backup: Option<PathBuf>,
    #[command(flatten)]
    bucket: BucketFlags,
}

/// A replay, with the files that it reads.
pub(crate) struct History {
    pub replay: Replay,
    pub cluster: ClusterId,
    /// The node from which later entries can be read.
    node: Option<Admin>,
    environment: Environment,
    progress: Progress,
    start: Index,
    paused: Instant,
    _files: (Archive, Copied),
}

impl History {
    /// Starts a replay from a state that is not later than `after`. Without it, a node's replay starts from the oldest state, and
    /// that of a backup from the newest.
    pub async fn open(
        flags: &ClusterFlags,
        backup: Option<&BackupFlags>,
        after: Option<Point>,
        environment: &Environment,
    ) -> anyhow::Result<History> {
        let (copied, node) = match backup.and_then(|flags| Some((flags.backup.as_ref()?, &flags.bucket))) {
            Some((url, bucket)) => {
                let range = (after.map_or(Target::Latest, Point::target), None);
                (from_backup::copy(bucket, None, range, url, environment).await?, None)
            }
            None => {
                let admin = flags.admin(environment)?;
                let address = serving_node(&admin, &flags.at).await?;
                let from = after.and_then(|it| {
                    if let Point::Index(index) = it {
                        Some(index.max(Index(1)))
                    } else {
                        None
                    }
                });
                (
                    copying::copy(environment, &address, None, from, None, flags.json).await?,
                    Some(admin.at(&address)?),
                )
            }
        };
        let archive =
            Archive::open(environment, copied.directory.directory(), None).map_err(|error| explain(&error))?;
        let replay = archive
            .replay(&Registry::new(Vec::new()), None, None)
            .map_err(|error| explain(&error))?;
        let start = replay.applied();
        if start > Index(0) && after.is_some_and(|after| after.precedes(start, replay.time())) {
            let what = format!(
                "the retained history starts after entry {start}, at {}",
                output::date(replay.time().0)
            );
            return Err(
                CliError::failed(what, "Specify a later time, or read a continuous backup with --backup.")
                    .with_code("too_old")
                    .into(),
            );
        }
        Ok(History {
            progress: Progress::new(Some(replay.last().0 - start.0), flags.json),
            cluster: archive.cluster(),
            environment: environment.clone(),
            paused: environment.clock.now(),
            _files: (archive, copied),
            replay,
            node,
            start,
        })
    }

    /// Applies the next entry, and verifies the digests that production has for it.
    pub async fn step(&mut self) -> anyhow::Result<Option<Step>> {
        if self.environment.clock.now() - self.paused >= PAUSE_INTERVAL {
            let (applied, last) = (self.replay.applied().0, self.replay.last().0);
            self.progress.show(applied - self.start.0, || {
                format!(
                    "replaying entry {} of {}",
                    output::grouped(applied),
                    output::grouped(last)
                )
            });
            self.environment.sleep(Duration::from_millis(1)).await;
            self.paused = self.environment.clock.now();
        }
        let Some(step) = self.replay.step().map_err(|error| explain(&error))? else {
            self.progress.clear();
            return Ok(None);
        };
        if step.proofs.iter().any(|proof| !proof.is_equal()) {
            return Err(differs(step.index));
        }
        Ok(Some(step))
    }

    /// Applies the entries up to `point`.
    pub async fn advance_to(&mut self, point: Point) -> anyhow::Result<()> {
        while let Some(time) = self.replay.next_time().map_err(|error| explain(&error))?
            && !point.precedes(self.replay.applied().next(), time)
        {
            self.step().await?;
        }
        Ok(())
    }

    /// Applies the remaining entries, and those that the node has committed since it was copied.
    pub async fn catch_up(&mut self, visit: &mut dyn FnMut(Step, &mut Replay)) -> anyhow::Result<()> {
        while let Some(step) = self.step().await? {
            visit(step, &mut self.replay);
        }
        let Some(node) = self.node.clone() else { return Ok(()) };
        let listing = node.begin_copy().await?;
        let applied = async {
            while self.replay.applied().0 < listing.last {
                let page = node.copy_entries(&listing.copy, self.replay.applied().next().0).await?;
                self.replay.extend(&page).map_err(|error| explain(&error))?;
                while let Some(step) = self.step().await? {
                    if step.index.0 == listing.applied
                        && StateDigest::parse(&listing.digest) != Some(self.replay.digest())
                    {
                        return Err(differs(step.index));
                    }
                    visit(step, &mut self.replay);
                }
            }
            Ok(())
        };
        let applied = applied.await;
        // An abandoned copy soon times out on the node.
        node.end_copy(&listing.copy).await.ok();
        applied
    }
}

/// Returns the address of the leader of the cluster that serves the clients. Another node may lack the latest entries.
async fn serving_node(admin: &Admin, at: &[String]) -> anyhow::Result<String> {
    let members = admin.members().await?.members;
    // Behind a proxy or a tunnel, the members' own addresses may be unreachable.
    if let [only] = at
        && members.iter().all(|member| member.http_address != *only)
    {
        return Ok(only.clone());
    }
    let leader = members
        .into_iter()
        .find(|member| member.leader)
        .map(|member| member.http_address);
    Ok(leader.ok_or_else(|| CliError::failed("the cluster has no leader", "Retry, or check `seachange status`."))?)
}

fn differs(index: Index) -> anyhow::Error {
    let what = format!("the replay does not match production at entry {index}");
    CliError::failed(
        what,
        "Use a binary of the cluster's release. `seachange replay` compares all digests.",
    )
    .with_code("replay_differs")
    .into()
}
