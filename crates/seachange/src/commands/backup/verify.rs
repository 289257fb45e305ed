//! `seachange backup verify`: reads a whole backup, and checks it.

use std::path::PathBuf;

use environment::Environment;
use node::backup::restore::{describe_spans, verify};
use node::backup::{Bucket, Inventory};
use serde_json::json;

use super::source::{self, BucketFlags};
use super::take;
use super::tiering::TieringAccess;
use crate::cli::exit::CliError;
use crate::cli::interrupt::unless_interrupted;
use crate::cli::scratch::Scratch;
use crate::cli::{home, output};

/// Flags of `backup verify`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange backup verify --from s3://backups/ledger

The command downloads every object, and needs temporary space (TMPDIR) for one snapshot. It does not apply the log; use
seachange replay --from for that. The exit code is 1 if an object is missing or damaged, or if the log has a gap.")]
pub struct Arguments {
    /// URL or directory of the backup
    #[arg(long, value_name = "URL", value_parser = home::path())]
    pub from: PathBuf,
    /// Print JSON, one object per line
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub bucket: BucketFlags,
    /// Bucket of tiered storage, whose objects are verified too
    #[arg(
        long,
        env = "SEACHANGE_TIERING_URL",
        value_name = "URL",
        help_heading = "Tiered storage"
    )]
    pub tiering_url: Option<String>,
    #[command(flatten, next_help_heading = "Tiered storage")]
    pub tiering: TieringAccess,
}

impl Arguments {
    pub(super) async fn run(mut self, environment: &Environment) -> anyhow::Result<()> {
        if source::is_directory_backup(&self.from) {
            let rows = take::check(&*environment.disk, &self.from)?;
            let text = format!("the backup is intact, and has {} rows", output::grouped(rows));
            return output::json_or_line(self.json, &json!({"rows": rows, "problems": []}), text);
        }
        let (bucket, clusters) = self.bucket.open(&self.from, environment).await?;
        let selected: Vec<_> = clusters.iter().flatten().filter(|it| self.bucket.selects(it)).collect();
        if selected.is_empty() {
            let remedy = "List the epochs with `seachange backup list`.";
            return Err(CliError::failed("the backup has no such epoch", remedy)
                .with_code("not_in_backup")
                .into());
        }
        if clusters.len() > 1 && self.tiering_url.take().is_some() {
            output::progress(
                "warning: each cluster may have its own bucket, so --tiering-url is only used with --cluster",
            );
        }
        let mut problems = 0;
        for inventory in selected {
            problems += unless_interrupted(self.verify_epoch(&bucket, inventory)).await?;
        }
        if problems > 0 {
            let what = format!("the backup failed verification, with {problems} problem(s)");
            let remedy = "`seachange backup scrub` repairs objects, and `seachange restore --dry-run` shows what a restore would lose.";
            return Err(CliError::failed(what, remedy).with_code("backup_damaged").into());
        }
        Ok(())
    }

    /// Prints the result for one epoch, and returns the number of problems.
    async fn verify_epoch(&self, bucket: &Bucket, inventory: &Inventory) -> anyhow::Result<usize> {
        let scratch = Scratch::new()?;
        let open = |url: &String| self.tiering.open(url.parse(), None, self.bucket.retry());
        let tier = self.tiering_url.as_ref().map(open).transpose()?;
        let mut verified = verify(bucket, tier.as_ref(), inventory, scratch.path())
            .await
            .map_err(source::explain)?;
        // Several snapshots can share a damaged object.
        let mut seen = std::collections::BTreeSet::new();
        verified.problems.retain(|problem| seen.insert(problem.clone()));
        verified.problems.extend(gaps(inventory));
        let note = bucket.damaged_end_note(inventory.history).await;
        if let Some(warning) = note.map_err(source::explain)? {
            output::progress(format!("warning: {warning}"));
        }
        let (cluster, epoch) = (inventory.history.cluster.name(), inventory.history.epoch.to_string());
        let mut lines = vec![format!(
            "cluster {cluster}, epoch {epoch}: {} snapshots, {} stream segments and {} entries are intact. {}.",
            verified.intact.snapshots.len(),
            verified.segments,
            output::grouped(verified.entries),
            describe_spans(std::slice::from_ref(&verified.intact))
        )];
        lines.extend(
            (verified.offloaded > 0).then(|| format!("  {} offloaded objects are intact.", verified.offloaded)),
        );
        if let unchecked @ 1.. = verified.unchecked {
            output::progress(format!(
                "warning: a restore also needs {unchecked} offloaded objects; pass --tiering-url to verify them"
            ));
        }
        lines.extend(verified.problems.iter().map(|problem| format!("  problem: {problem}")));
        let value = json!({
            "cluster": cluster,
            "epoch": epoch,
            "snapshots": verified.intact.snapshots.len(),
            "segments": verified.segments,
            "entries": verified.entries,
            "offloaded": verified.offloaded,
            "offloaded_unchecked": verified.unchecked,
            "problems": verified.problems,
        });
        output::json_or_line(self.json, &value, output::joined(&lines))?;
        Ok(verified.problems.len())
    }
}

/// Describes the entries after the first snapshot that cannot be restored.
fn gaps(inventory: &Inventory) -> Vec<String> {
    let spans = inventory.spans();
    if spans.is_empty() {
        return vec!["the epoch has no complete snapshot".to_owned()];
    }
    let ends = spans
        .iter()
        .skip(1)
        .map(|next| next.first.0 - 1)
        .chain([inventory.last_entry().0]);
    let gaps = spans.iter().zip(ends).filter(|(span, end)| span.last.0 < *end);
    gaps.map(|(span, end)| format!("entries {} to {end} cannot be restored", span.last.next()))
        .collect()
}
