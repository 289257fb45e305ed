//! Replay output, as text or JSON.

use std::path::Path;

use client::wire::{CommandOutcome, CommandReply};
use machine::{Catalog, Decision, Index, Outcome, Version};
use node::replay::{Archive, First, Proof, Replay, RuleChange, Step, Witness};
use serde_json::{Value, json};

use super::copying::Copied;
use super::{Failed, Tally};
use crate::cli::output;

/// Prints the progress and results of a replay.
pub struct Printer {
    /// Whether to print one JSON object per line.
    pub json: bool,
}

impl Printer {
    /// Prints what was copied from a node, and where the copy is stored.
    pub fn copied(&self, address: &str, copied: &Copied, keep: Option<&Path>) -> anyhow::Result<()> {
        let entries = copied.last.0.saturating_sub(copied.start.0);
        if self.json {
            return output::json(&json!({
                "what": "copied",
                "from": address,
                "name": copied.name,
                "start": copied.start.0,
                "snapshot_bytes": copied.snapshot_bytes,
                "entries": entries,
                "last": copied.last.0,
                "keep": keep,
            }));
        }
        let snapshot = match copied.start {
            Index(0) => String::new(),
            start => format!(
                "the snapshot at entry {} ({} bytes) and ",
                output::grouped(start.0),
                output::grouped(copied.snapshot_bytes)
            ),
        };
        let retained = keep
            .map(|keep| format!("; saved in {}", keep.display()))
            .unwrap_or_default();
        output::line(format!(
            "copied from {} at {address}: {snapshot}{} entries up to entry {}{retained}",
            copied.name,
            output::grouped(entries),
            output::grouped(copied.last.0)
        ))
    }

    /// Prints the cluster and node that the data belongs to, and the range of entries.
    pub fn begin(&self, archive: &Archive, replay: &Replay) -> anyhow::Result<()> {
        let cluster = format!("{:016x}", archive.cluster().0);
        let (start, last) = (replay.applied(), replay.last());
        if self.json {
            return output::json(&json!({
                "what": "begin",
                "cluster": cluster,
                "node": archive.node().0,
                "start": start.0,
                "last": last.0,
                "committed": archive.committed().0,
            }));
        }
        let begins = match start {
            Index(0) => "from entry 1".to_owned(),
            start => format!("from the snapshot at entry {}", output::grouped(start.0)),
        };
        output::line(format!(
            "replaying {} of cluster {cluster} {begins} to entry {}; the last entry known to be committed \
                 is {}",
            replay.catalog().node_name(archive.node()),
            output::grouped(last.0),
            output::grouped(archive.committed().0)
        ))
    }

    /// Prints an entry's rule changes, first commands and digest comparisons. Before `from`, only digest mismatches are
    /// printed.
    pub fn step(&self, step: &Step, from: Index, catalog: &Catalog) -> anyhow::Result<()> {
        for rule in step.rules.iter().filter(|rule| rule.index >= from) {
            self.rule(rule)?;
        }
        for first in step.firsts.iter().filter(|first| first.index >= from) {
            self.first(first)?;
        }
        let is_shown = |proof: &&Proof| step.index >= from || !proof.is_equal();
        for proof in step.proofs.iter().filter(is_shown) {
            self.proof(proof, catalog)?;
        }
        Ok(())
    }

    fn rule(&self, rule: &RuleChange) -> anyhow::Result<()> {
        if self.json {
            return output::json(&json!({
                "what": "rule",
                "index": rule.index.0,
                "time_ms": rule.time.0,
                "application": rule.application,
                "change": rule.change.map(|change| change.0),
                "version_before": number(rule.before),
                "version_after": number(rule.after),
                "place": rule.position,
                "detail": rule.description,
            }));
        }
        let whose = match (rule.change, rule.application.as_str()) {
            (Some(change), name) => format!(" change {change} of {name}:"),
            (None, "") => String::new(),
            (None, name) => format!(" {name}:"),
        };
        let versions = if rule.is_switch() {
            format!(" [version {} → {}]", version(rule.before), version(rule.after))
        } else {
            String::new()
        };
        output::line(format!(
            "entry {}:{whose}{versions} {}",
            output::grouped(rule.index.0),
            rule.description
        ))
    }

    /// Prints why an upgrade to the candidate version would be rejected if it were planned at entry `planned`.
    pub fn refusal(&self, refusal: &Decision, planned: Index) -> anyhow::Result<()> {
        let Decision::Refused { code, reason } = refusal else {
            return Ok(());
        };
        if self.json {
            return output::json(&json!({
                "what": "upgrade_refused",
                "index": planned.0,
                "code": code,
                "detail": reason,
            }));
        }
        output::progress(format!(
            "warning: an upgrade to this version at entry {} would be rejected ({code}): {reason}",
            output::grouped(planned.0)
        ));
        Ok(())
    }

    fn first(&self, first: &First) -> anyhow::Result<()> {
        if self.json {
            return output::json(&json!({
                "what": "first_command",
                "index": first.index.0,
                "place": first.position,
                "application": first.application,
                "version": first.version.0,
                "command": first.command,
                "answer": outcome_json(first.index, &first.outcome)?,
            }));
        }
        output::line(format!(
            "entry {}: the first command under version {} of {}: command {} of the entry, {}: {}",
            output::grouped(first.index.0),
            first.version,
            first.application,
            first.position,
            first.command,
            outcome(&first.outcome)
        ))
    }

    /// Prints the comparison of a digest with production's.
    pub fn proof(&self, proof: &Proof, catalog: &Catalog) -> anyhow::Result<()> {
        if !self.json {
            return output::line(format!("digest {}", proof.describe(catalog)));
        }
        let (witness, node) = match proof.witness {
            Witness::Node { node, .. } => ("node", Some(node.0)),
            Witness::Snapshot => ("snapshot", None),
            Witness::Checkpoint => ("checkpoint", None),
            Witness::Requested => ("asked", None),
        };
        output::json(&json!({
            "what": "digest",
            "index": proof.index.0,
            "witness": witness,
            "node": node,
            "equal": proof.is_equal(),
            "production": proof.theirs.to_string(),
            "replay": proof.ours.to_string(),
        }))
    }

    /// Prints the final summary.
    pub fn end(&self, tally: &Tally, replay: &Replay, not_reached: Option<Index>, seconds: f64) -> anyhow::Result<()> {
        let per_second = tally.commands as f64 / seconds.max(f64::MIN_POSITIVE);
        if self.json {
            return output::json(&json!({
                "what": "end",
                "index": replay.applied().0,
                "digest": replay.digest().to_string(),
                "entries": tally.entries,
                "commands": tally.commands,
                "refused": tally.refused,
                "failed": tally.failed,
                "first_failed": tally.first_failed.as_ref().map(failed_json),
                "repeated": tally.repeated,
                "seconds": seconds,
                "commands_per_second": per_second,
                "digests_equal": tally.equal,
                "digests_unequal": tally.unequal_count,
                "digest_not_reached": not_reached.map(|index| index.0),
            }));
        }
        let repeated = match tally.repeated {
            0 => String::new(),
            repeated => format!(", {} retried", output::grouped(repeated)),
        };
        output::line(format!(
            "replayed {} entries with {} commands ({} refused, {} failed{repeated}) in {seconds:.2} s: {} \
                 commands per second",
            output::grouped(tally.entries),
            output::grouped(tally.commands),
            output::grouped(tally.refused),
            output::grouped(tally.failed),
            output::grouped(per_second as u64)
        ))?;
        if let Some(first) = &tally.first_failed {
            output::line(format!(
                "first failure: entry {}, command {}, {} of {}: {}: {}",
                output::grouped(first.index.0),
                first.position,
                first.command,
                first.application,
                first.failure.code().name(),
                first.failure.message()
            ))?;
        }
        let proven = match (tally.equal, tally.unequal_count) {
            (0, 0) => "no production digests are available for this range of entries".to_owned(),
            (equal, 0) => format!("production digests checked: {equal}, all equal"),
            (equal, unequal) => format!(
                "production digests checked: {}, {unequal} of them NOT EQUAL",
                equal + unequal
            ),
        };
        output::line(format!(
            "as of entry {}: digest {}; {proven}",
            output::grouped(replay.applied().0),
            replay.digest()
        ))?;
        match not_reached {
            Some(reported) => output::line(format!(
                "the node reported a digest at entry {}, which the replay did not reach",
                output::grouped(reported.0)
            )),
            None => Ok(()),
        }
    }
}

fn failed_json(failed: &Failed) -> Value {
    json!({
        "index": failed.index.0,
        "place": failed.position,
        "application": failed.application,
        "command": failed.command,
        "code": failed.failure.code().name(),
        "detail": failed.failure.message(),
    })
}

fn number(version: Option<Version>) -> Option<u32> {
    version.map(|version| version.0)
}

/// Formats a version, or "none" if it is absent.
fn version(version: Option<Version>) -> String {
    version.map_or_else(|| "none".to_owned(), |version| version.to_string())
}

/// Formats an outcome for display.
pub fn outcome(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Applied(reply) => format!("applied {}", output::text(reply)),
        Outcome::Refused(reply) => format!("refused {}", output::text(reply)),
        Outcome::Failed(failure) => format!("failed {}: {}", failure.code().name(), failure.message()),
        Outcome::SessionExpired => "session expired".to_owned(),
    }
}

/// Returns an outcome in the JSON format of the HTTP API.
pub fn outcome_json(index: Index, outcome: &Outcome) -> serde_json::Result<output::JsonObject> {
    let (outcome, reply) = match outcome {
        Outcome::Applied(reply) => (CommandOutcome::Applied, reply),
        Outcome::Refused(reply) => (CommandOutcome::Refused, reply),
        Outcome::Failed(failure) => {
            return output::JsonObject::of(
                &json!({ "outcome": "failed", "code": failure.code().name(), "detail": failure.message() }),
            );
        }
        Outcome::SessionExpired => return output::JsonObject::of(&json!({ "outcome": "session_expired" })),
    };
    let reply = CommandReply {
        index: index.0,
        outcome,
        reply: reply.clone(),
    };
    output::JsonObject::of(&reply)
}
