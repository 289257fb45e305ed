//! `seachange level`: shows and controls the level, which is the set of features that the cluster enables once all its
//! binaries support them.

use client::Admin;
use client::wire::{Code, HealthCode, LevelDecided, LevelInfo, RaiseRequest};
use environment::Environment;

use super::health;
use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::output;

/// The subcommands of `level`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Show the level, the highest level that each node supports, and what blocks the next level
    #[command(after_help = "Example:\n  seachange level show")]
    Show(ClusterFlags),
    /// Raise the level by one, permanently: binaries that do not support the new level can no longer start
    #[command(after_help = RAISE_HELP)]
    Raise {
        /// Check whether the level can be raised, without raising it
        #[arg(long)]
        dry_run: bool,
        /// Proceed without a member that is down, which will need a newer binary when it returns; can be repeated
        #[arg(long, value_name = "NODE")]
        without: Vec<String>,
        #[command(flatten)]
        cluster: ClusterFlags,
    },
    /// Hold the current level, so that every node can be rolled back to its old binary
    #[command(after_help = "Example:\n  seachange level hold")]
    Hold(ClusterFlags),
    /// Release the hold; the level then rises automatically ten minutes after the last node is upgraded
    #[command(after_help = "Example:\n  seachange level release")]
    Release(ClusterFlags),
}

const RAISE_HELP: &str = "\
Examples:
  seachange level raise --dry-run
  seachange level raise --without c";

impl Command {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or does not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        match self {
            Command::Show(cluster) => {
                let admin = cluster.admin(&environment)?;
                let level = admin.level().await?;
                let mut countdown = None;
                if !cluster.json && level.next.as_ref().is_some_and(|next| next.blockers.is_empty()) {
                    countdown = health::countdowns(&admin, HealthCode::LevelPending).await.pop();
                }
                cluster.print(&level, describe(&level, countdown))
            }
            Command::Raise {
                dry_run,
                without,
                cluster,
            } => raise(RaiseRequest { without, dry_run }, &cluster, &environment).await,
            Command::Hold(cluster) => {
                let decided = hold(&cluster.admin(&environment)?).await.map_err(hold_error)?;
                let text = format!(
                    "level {} is held: release it with seachange level release",
                    decided.level
                );
                cluster.print(&decided, text)
            }
            Command::Release(cluster) => {
                let decided = cluster.admin(&environment)?.release_level().await?;
                cluster.print(&decided, "the level is no longer held")
            }
        }
    }
}

/// Holds the level. If the first node runs release 0.1.0, which has no such route, tries the other members.
pub(crate) async fn hold(admin: &Admin) -> Result<LevelDecided, client::Error> {
    let unsupported = match admin.hold_level().await {
        Err(error) if error.code() == Code::NotFound => error,
        result => return result,
    };
    let status = admin.status().await?;
    for member in status
        .members
        .iter()
        .filter(|member| !member.binary.starts_with("0.1."))
    {
        match admin.at(&member.http_address)?.hold_level().await {
            Err(error) if error.code() == Code::NotFound => {}
            result => return result,
        }
    }
    Err(unsupported)
}

fn hold_error(error: client::Error) -> anyhow::Error {
    if error.code() != Code::NotFound {
        return error.into();
    }
    let what = "cannot hold the level, because no member runs a release that can record the hold";
    CliError::failed(what, "Upgrade one node first, or upgrade with `seachange roll --hold`.").into()
}

async fn raise(request: RaiseRequest, cluster: &ClusterFlags, environment: &Environment) -> anyhow::Result<()> {
    let admin = cluster.admin(environment)?;
    let decided = admin.raise_level_with_warnings(&request).await?;
    for warning in &decided.warnings {
        output::progress(format!("warning: {}", output::one_line(warning)));
    }
    match (cluster.json, request.dry_run) {
        (true, _) => output::json(&decided),
        (false, true) => output::line(format!(
            "level {} would apply from the next entry on, and binaries that do not support it could no longer \
                 start; nothing was done",
            decided.level
        )),
        (false, false) => {
            let (level, index) = (decided.level, output::grouped(decided.index));
            output::line(format!("level {level} was enabled by entry {index}"))?;
            // The raise has succeeded, so a failure to look up the next level is not an error.
            match admin.level().await.ok().and_then(|info| info.next) {
                Some(next) if next.blockers.is_empty() => output::line(format!(
                    "Level {} is also available. It is enabled in ten minutes, unless you run `seachange level hold`. \
                     To enable it now, run `seachange level raise` again.",
                    next.level
                )),
                Some(_) | None => Ok(()),
            }
        }
    }
}

fn describe(info: &LevelInfo, countdown: Option<String>) -> String {
    let mut lines = vec![format!("level {}", info.level)];
    let raised = info.raised.iter().map(|raised| {
        let index = output::grouped(raised.index);
        format!("  raised from {} to {} by entry {index}", raised.from, raised.to)
    });
    lines.extend(raised);
    let nodes = info.nodes.iter();
    let rows = nodes.map(|node| [node.name.clone(), node.binary.clone(), node.knows.to_string()]);
    let table = output::table(["node", "binary", "supports levels up to"], rows);
    lines.push(String::new());
    lines.extend(table.lines().map(str::to_owned));
    lines.push(String::new());
    match &info.next {
        None => lines.push("No member supports a higher level.".to_owned()),
        Some(next) if next.blockers.is_empty() => {
            let countdown = countdown
                .unwrap_or_else(|| "it is enabled automatically ten minutes after it became available".to_owned());
            lines.push(format!(
                "Level {} is available: seachange level raise. Otherwise, {countdown}.",
                next.level
            ));
        }
        Some(next) => {
            lines.push(format!("Level {} is blocked:", next.level));
            lines.extend(next.blockers.iter().map(|blocker| format!("- {}", blocker.what)));
        }
    }
    if !info.faults.is_empty() {
        lines.push(format!("Until then, at level {}:", info.level));
        lines.extend(info.faults.iter().map(|fault| format!("- {fault}")));
    }
    output::joined(&lines)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn description_lists_next_level_blockers() {
        let info = json!({
            "index": 9, "level": 1, "faults": ["it forgets tables"],
            "nodes": [{"node": 1, "name": "a", "binary": "0.1.0", "knows": 1}],
            "next": {"level": 2, "blockers": [{"node": 1, "name": "a", "since_ms": 0, "what": "a supports levels up to 1"}]}
        });
        let text = describe(&serde_json::from_value(info).unwrap(), None);
        expect_test::expect![[r#"
            level 1

            node  binary  supports levels up to
            a     0.1.0   1

            Level 2 is blocked:
            - a supports levels up to 1
            Until then, at level 1:
            - it forgets tables"#]]
        .assert_eq(&text);
    }
}
