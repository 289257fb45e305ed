//! `seachange app show` and `app list`.

use std::collections::BTreeSet;

use client::Admin;
use client::wire::{
    ApplicationInfo, CodeSource, IndexSpec, InternalCommands, TableSpec, TimersParameters, UsageList, VersionInfo,
};
use environment::Environment;
use machine::translate_about;

use super::{active_version, remainders, timers, warnings};
use crate::cli::connection::ClusterFlags;
use crate::cli::output;
use crate::commands::calls::show as calls;

/// The number of recent versions that `app show` describes, in addition to the active one.
const VERSIONS_SHOWN: usize = 5;

/// Flags of `app show`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange app show ledger")]
pub struct ShowArguments {
    /// Name of the application
    pub app: String,
    /// Show only this version, even if it is archived
    #[arg(long, value_name = "NUMBER", conflicts_with_all = ["usage", "timers", "calls"])]
    pub version: Option<u32>,
    /// Show how often and how recently each command was sent, which event version each consumer receives, and how many
    /// timers are pending for each command
    #[arg(long)]
    pub usage: bool,
    /// Show the application's pending timers
    #[arg(long, conflicts_with = "usage")]
    pub timers: bool,
    /// Show the application's pending and failed calls to other systems
    #[arg(long, conflicts_with_all = ["usage", "timers"])]
    pub calls: bool,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl ShowArguments {
    /// Prints the application.
    ///
    /// # Errors
    /// Fails if the application does not exist, or if the cluster does not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(&environment)?;
        let app = self.fetch(&admin).await?;
        if self.usage {
            let usage = admin.usage_with_timers(&self.app).await?;
            let text = describe_usage(&app, &usage.usage, environment.clock.wall_ms());
            return self.cluster.print(&usage, text + &timers::describe_pending(&usage));
        }
        if self.timers {
            let page = async |parameters: &TimersParameters| admin.timers(&self.app, parameters).await;
            return timers::print_all(self.cluster.json, page).await;
        }
        if self.calls {
            return calls::print_calls(&admin, &self.app, false, self.cluster.json).await;
        }
        // Released nodes lack the route or the histories.
        let declared = if self.cluster.json {
            None
        } else {
            admin.internal_commands(&self.app).await.ok()
        };
        let mut text = describe(&app, &declared.unwrap_or_default());
        if !self.cluster.json {
            let version = self.version.or(app.in_force).unwrap_or_default();
            if app.reversible.is_some() {
                let targets = super::change::targets::fetch_description(&admin, &self.app).await;
                text.extend(targets.map(|targets| format!("\n{targets}")));
            }
            text += &calls::describe_application(&admin, &self.app, version).await?;
            text += &remainders::describe_application(&admin, &self.app, &environment).await;
        }
        self.cluster.print(&app, text)
    }

    async fn fetch(&self, admin: &Admin) -> anyhow::Result<ApplicationInfo> {
        let Some(version) = self.version else {
            return Ok(admin.app(&self.app).await?);
        };
        let path = format!("/v1/apps/{}?version={version}", client::escape(&self.app));
        let mut app: ApplicationInfo = admin.http().get_json(&path).await?;
        // Releases before 0.3.0 ignore the parameter.
        app.versions.retain(|known| known.manifest.version == version);
        app.history.retain(|switch| switch.version == version);
        anyhow::ensure!(!app.versions.is_empty(), "{} has no version {version}", self.app);
        Ok(app)
    }
}

/// Prints the applications.
pub(super) async fn list(cluster: &ClusterFlags, environment: &Environment) -> anyhow::Result<()> {
    let admin = cluster.admin(environment)?;
    let list = admin.apps().await?;
    let if_empty = "There are no applications yet: `seachange app install DIRECTORY` installs one.";
    let heading = ["application", "version", "about", "change"];
    cluster.print_list(&list.apps, if_empty, heading, |app| {
        let version = app.in_force.map(|version| version.to_string());
        let about = active_version(app).map(|version| translate_about(&version.manifest.about));
        [
            app.name.clone(),
            version.unwrap_or_else(|| inactive_label(app).to_owned()),
            about.unwrap_or_default().to_owned(),
            app.change.map(|change| change.to_string()).unwrap_or_default(),
        ]
    })
}

/// Formats how often and how recently each command was sent, including accepted commands that were never sent.
fn describe_usage(app: &ApplicationInfo, usage: &UsageList, now_ms: u64) -> String {
    let mut rows = Vec::new();
    let mut row = |command: &str, version: u16, accepted: &str| {
        let mut sent = usage.commands.iter();
        let (count, last) = match sent.find(|used| (used.command.as_str(), used.version) == (command, version)) {
            Some(used) => (output::grouped(used.count), ago(now_ms, used.last_ms)),
            None => ("0".to_owned(), "never".to_owned()),
        };
        rows.push([command.to_owned(), version.to_string(), count, last + accepted]);
    };
    let mut shown = BTreeSet::new();
    for (command, version, becomes) in accepted_commands(app) {
        if becomes == version {
            row(&command, version, "")
        } else {
            row(&command, version, &format!(", upcast to version {becomes}"))
        }
        shown.insert((command, version));
    }
    // Add the commands that only earlier versions accepted.
    for used in &usage.commands {
        if !shown.contains(&(used.command.clone(), used.version)) {
            row(&used.command, used.version, ", no longer accepted");
        }
    }
    let mut text = output::table(["command", "version", "sent", "last"], rows);
    if !usage.consumers.is_empty() {
        let rows = usage.consumers.iter().map(|consumer| {
            let events = if consumer.pinned {
                format!("version {}, pinned", consumer.event_version)
            } else {
                format!("version {}, as emitted", consumer.event_version)
            };
            let (stream, name) = (consumer.stream.clone(), consumer.name.clone());
            [stream, name, events, ago(now_ms, consumer.last_ms)]
        });
        let table = output::table(["stream", "consumer", "events", "last"], rows);
        text = format!("{text}\n\n{table}");
    }
    text
}

/// Returns each command and payload version that the active version accepts, together with the payload version that the
/// application's code receives after any upcasts.
fn accepted_commands(app: &ApplicationInfo) -> Vec<(String, u16, u16)> {
    let Some(active) = active_version(app) else {
        return Vec::new();
    };
    // Parsing should not fail, because the cluster has already parsed this manifest.
    let declared = active.manifest.clone().into();
    let contract = edge::read_contract(&declared).ok().flatten().unwrap_or_default();
    let manifest = edge::read_manifest(declared);
    let mut accepted = Vec::new();
    for command in &manifest.commands {
        let raised = contract.upcasts.iter().filter(|cast| cast.command == command.name);
        let mut versions: BTreeSet<u16> = raised.map(|cast| cast.from).collect();
        versions.extend(&command.versions);
        for version in versions {
            if let Some(path) = contract.upcasts_of(&manifest, &command.name, version) {
                let becomes = path.last().map_or(version, |cast| cast.to);
                accepted.push((command.name.clone(), version, becomes));
            }
        }
    }
    accepted
}

fn ago(now_ms: u64, then_ms: u64) -> String {
    let passed = std::time::Duration::from_secs(now_ms.saturating_sub(then_ms) / 1000);
    format!("{} ago", humantime::format_duration(passed))
}

fn inactive_label(app: &ApplicationInfo) -> &'static str {
    match app.removed {
        Some(_) => "removed",
        None => "none yet",
    }
}

fn describe(app: &ApplicationInfo, declared: &InternalCommands) -> String {
    let mut lines = vec![match (app.in_force, &app.removed) {
        (Some(version), _) => format!("{}: version {version} is active", app.name),
        (None, Some(removed)) => {
            let reason = match removed.reason.as_str() {
                "" => String::new(),
                reason => format!(" ({reason})"),
            };
            format!(
                "{}: removed by entry {}{reason}; its data is kept until it is purged",
                app.name, removed.index
            )
        }
        (None, None) => format!("{}: no version is active yet", app.name),
    }];
    let newest_first = app.versions.iter().rev().enumerate();
    let shown = newest_first.filter(|(age, it)| *age < VERSIONS_SHOWN || Some(it.manifest.version) == app.in_force);
    lines.extend(shown.flat_map(|(_, version)| describe_version(version, declared)));
    if app.versions.len() > VERSIONS_SHOWN {
        lines.push(format!(
            "older versions: seachange app show {} --version NUMBER",
            app.name
        ));
    }
    for switch in &app.history[app.history.len().saturating_sub(VERSIONS_SHOWN)..] {
        lines.push(format!("version {} since index {}", switch.version, switch.index));
    }
    for warning in warnings::of(app) {
        lines.push(format!("warning: {}", warning.summary));
        lines.extend(warning.samples.iter().map(|sample| format!("  {sample}")));
    }
    for table in &app.kept_tables {
        lines.push(format!(
            "table {table}: no longer declared; its rows are kept until they are purged: seachange app purge {} \
                 --table {table} --permanent",
            app.name
        ));
    }
    if let Some(change) = app.change {
        lines.push(format!(
            "change {change} is in progress: seachange change show {change}"
        ));
    }
    if let Some(change) = app.reversible {
        lines.push(format!(
            "change {change} can be reverted: seachange change revert {change}"
        ));
    }
    output::joined(&lines)
}

fn describe_version(version: &VersionInfo, declared: &InternalCommands) -> Vec<String> {
    let manifest = &version.manifest;
    let code = match &version.code {
        CodeSource::Module { digest, .. } => format!("module {}", digest.get(..8).unwrap_or(digest)),
        CodeSource::Native => "linked in".to_owned(),
    };
    let state = if version.let_go { ", retired" } else { "" };
    let mut lines = vec![format!(
        "version {}, {code}{state}: {}",
        manifest.version,
        translate_about(&manifest.about)
    )];
    let mut list = |what: &str, names: Vec<String>| {
        if !names.is_empty() {
            lines.push(format!("  {what:<9}{}", names.join(", ")));
        }
    };
    let commands = manifest.commands.iter().map(|command| command.name.clone());
    list("commands", commands.collect());
    let queries = manifest.queries.iter().map(|query| query.name.clone());
    list("queries", queries.collect());
    // The shapes and moves of a version with a history are derived.
    let migrations = declared.migrations.get(&manifest.version);
    let shaped = |table: &TableSpec| match migrations {
        Some(_) => table.name.clone(),
        None => format!("{} (shape {})", table.name, table.shape),
    };
    list("tables", manifest.tables.iter().map(shaped).collect());
    let indexes = version.indexes.iter().flat_map(|(table, indexes)| {
        let describe = move |index: &IndexSpec| {
            let unique = if index.unique { ", unique" } else { "" };
            format!("{} of {table} ({}{unique})", index.name, index.fields.join(", "))
        };
        indexes.iter().map(describe)
    });
    list("indexes", indexes.collect());
    let moves = version.moves.iter().map(|one| format!("{} from {}", one.to, one.from));
    match migrations {
        Some(migrations) => list("history", migrations.iter().map(|it| it.name.clone()).collect()),
        None => list("moves", moves.collect()),
    }
    let streams = manifest.streams.iter().map(|stream| stream.name.clone());
    list("streams", streams.collect());
    lines
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn retained_table_shows_purge_command() {
        let app = json!({
            "name": "ledger", "in_force": null, "versions": [], "change": null, "reversible": null, "history": [],
            "kept_tables": ["totals"]
        });
        let text = describe(&serde_json::from_value(app).unwrap(), &InternalCommands::default());
        assert!(
            text.contains("seachange app purge ledger --table totals --permanent"),
            "{text}"
        );
    }

    #[test]
    fn usage_shows_upcast_payload_versions() {
        let upcast = |from: u16, to: u16| json!({"from": from, "to": to, "program": "."});
        let command = json!({"name": "transfer", "versions": [4], "upcasts": [upcast(2, 3), upcast(3, 4)]});
        let version = json!({
            "manifest": {"application": "ledger", "version": 2, "commands": [command]},
            "code": {"native": true}
        });
        let app = json!({
            "name": "ledger", "in_force": 2, "versions": [version], "change": null, "reversible": null, "history": []
        });
        let used = |version: u16| json!({"command": "transfer", "version": version, "count": 7, "last_ms": 1000});
        let usage = json!({"index": 9, "application": "ledger", "commands": [used(1), used(2), used(4)]});
        let (app, usage) = (
            serde_json::from_value(app).unwrap(),
            serde_json::from_value(usage).unwrap(),
        );
        expect_test::expect![[r#"
            command   version  sent  last
            transfer  2        7     2s ago, upcast to version 4
            transfer  3        0     never, upcast to version 4
            transfer  4        7     2s ago
            transfer  1        7     2s ago, no longer accepted"#]]
        .assert_eq(&describe_usage(&app, &usage, 3000));
    }

    #[test]
    fn builtin_description_is_reworded() {
        let manifest = include_str!("../../../../../apps/documents/manifest.toml");
        let stored = manifest.lines().find_map(|line| line.strip_prefix("about = "));
        let stored = stored.unwrap().trim_matches('"');
        assert_ne!(translate_about(stored), stored);
        assert_eq!(translate_about("A ledger"), "A ledger");
    }
}
