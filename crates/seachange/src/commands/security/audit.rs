//! `seachange audit`: prints the audit log of requests and their outcomes.

use environment::Environment;
use machine::{AUDIT_STREAM, Body};
use serde::{Deserialize, Serialize};

use super::access::{collect_denied_requests, table};
use super::compat;
use crate::cli::connection::ClusterFlags;
use crate::cli::member_names::MemberNames;
use crate::cli::output;

/// Flags of `audit`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
\
Examples:
  seachange audit
  seachange audit --follow --json
  seachange audit --refused

The audit log is a stream, with the same retention as other streams. Requests that a node rejects itself never reach the log:
--refused lists them for all members, since each member started.")]
pub struct Arguments {
    /// Keep printing new records as they arrive
    #[arg(long)]
    pub follow: bool,
    /// Read the contacted node's copy of the log, which may be out of date, without confirming with the leader
    #[arg(long, conflicts_with = "refused")]
    pub stale: bool,
    /// List the clients that the nodes rejected themselves, with counts
    #[arg(long, conflicts_with = "follow")]
    pub refused: bool,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// An event of the audit stream.
#[derive(Debug, Serialize, Deserialize)]
struct AuditRecord {
    #[serde(default)]
    time_ms: u64,
    index: u64,
    by: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<String>,
    from: String,
    entry: String,
    right: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    what: String,
    outcome: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<String>,
}

impl AuditRecord {
    /// Returns the id of the member that the request concerns, if the description names one.
    fn member(&self) -> Option<u64> {
        compat::member(&self.entry, &self.what)
    }
}

impl Arguments {
    /// Prints one line for each record.
    ///
    /// # Errors
    /// Fails if the caller lacks permission, or if the cluster does not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(&environment)?;
        if self.refused {
            let refused = collect_denied_requests(&admin).await?;
            let refused: Vec<_> = refused.into_iter().filter(|record| record.refused).collect();
            return self.cluster.print(&refused, table(refused.iter()));
        }
        let mut events = admin.events_from_start(AUDIT_STREAM, self.follow);
        if self.stale {
            events = events.with_consistency(client::wire::Consistency::Stale);
        }
        let mut names = MemberNames::default();
        while let Some(event) = events.next().await? {
            let mut record: AuditRecord = serde_json::from_slice(&event.value)?;
            record.time_ms = event.time_ms;
            if self.cluster.json {
                output::json(&record)?;
                continue;
            }
            // Members can join while the stream is being followed.
            if record.member().is_some_and(|node| !names.0.contains_key(&node)) {
                names = MemberNames::fetch(&admin).await;
            }
            output::line(describe(&record, &names))?;
        }
        Ok(())
    }
}

fn describe(record: &AuditRecord, names: &MemberNames) -> String {
    let AuditRecord {
        by,
        from,
        what,
        outcome,
        ..
    } = record;
    let kind = Body::current_name(&record.entry);
    let what = match record.member() {
        Some(node) => format!("{kind} {}", names.of(node)),
        None if what.is_empty() => kind.to_owned(),
        None => format!("{kind} {}", compat::translate(&record.entry, what)),
    };
    let ended = match &record.code {
        Some(code) => format!("{outcome} ({code})"),
        None => outcome.clone(),
    };
    let line = format!(
        "{}  {}  {by} from {from}  {what}  {ended}",
        output::date(record.time_ms),
        output::grouped(record.index)
    );
    output::one_line(&line).into_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn text_shows_current_kinds_and_member_names() {
        let names = MemberNames([(3, "c".to_owned())].into());
        for (entry, what, expected) in [
            ("NoteMember", "node 3", "UpdateMember c"),
            ("NoteMember", "node 4", "UpdateMember node 4"),
            ("GoOnWithout", "change 7", "ProceedWithout change 7"),
            ("SteerMigration", "", "ControlMigration"),
            ("RegisterNode", "node 3", "RegisterNode node 3"),
        ] {
            let record = json!({
                "index": 1, "by": "ada", "from": "here", "entry": entry, "right": "", "what": what, "outcome": "done"
            });
            let line = describe(&serde_json::from_value(record).unwrap(), &names);
            assert!(line.ends_with(&format!(" {expected}  done")), "{line}");
        }
    }
}
