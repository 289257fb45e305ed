//! `seachange settings`: manages cluster-wide settings.

use environment::Environment;
use machine::Setting;
use machine::topology::LEADER_ZONES;

use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::{output, quantity};

const ANY_LEADER: &str = "any voter may lead";

/// Commands of `settings`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List the cluster-wide settings and their values
    #[command(after_help = "Example:\n  seachange settings list")]
    List(ClusterFlags),
    /// Set a value for all nodes, overriding their flags
    #[command(
        after_help = "Examples:\n  seachange settings set stream-retain-hours 30d\n  seachange settings set snapshot-log-bytes 1GiB\n  seachange settings set leader-zones east-1,east-2"
    )]
    Set {
        /// Name of the setting
        name: String,
        /// A number, optionally with a unit as for the corresponding flag: 256MiB, 10m. For leader-zones, names separated by commas
        value: String,
        #[command(flatten)]
        cluster: ClusterFlags,
    },
    /// Clear a cluster-wide value, so that each node uses its own flag again
    #[command(after_help = "Example:\n  seachange settings unset stream-retain-hours")]
    Unset {
        /// Name of the setting
        name: String,
        #[command(flatten)]
        cluster: ClusterFlags,
    },
}

impl Command {
    /// Runs the command.
    ///
    /// # Errors
    /// The cluster rejected the request or did not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        match self {
            Command::List(cluster) => list(&cluster, &environment).await,
            Command::Set { name, value, cluster } if is_leader_zones(&name) => {
                change_leader_zones(&cluster, &environment, parse_zones(&value)).await
            }
            Command::Unset { name, cluster } if is_leader_zones(&name) => {
                change_leader_zones(&cluster, &environment, Vec::new()).await
            }
            Command::Set { name, value, cluster } => {
                let name = canonical_name(&name)?;
                let value = parse_value(name, &value)?;
                change(&cluster, &environment, name, Some(value)).await
            }
            Command::Unset { name, cluster } => change(&cluster, &environment, canonical_name(&name)?, None).await,
        }
    }
}

/// Returns the canonical name of a setting. Also accepts its alias, and underscores as in the configuration file.
pub(crate) fn canonical_name(name: &str) -> Result<&'static str, CliError> {
    let setting = Setting::named(&name.replace('_', "-"));
    setting.map(Setting::name).ok_or_else(|| {
        let names = Setting::ALL.map(Setting::name).join(", ");
        CliError::usage(
            format!("{name:?} is not a cluster-wide setting"),
            format!("The cluster-wide settings are: {names}, {LEADER_ZONES}."),
        )
    })
}

pub(crate) fn is_leader_zones(name: &str) -> bool {
    name.replace('_', "-") == LEADER_ZONES
}

pub(crate) fn parse_zones(value: &str) -> Vec<String> {
    value.split(',').map(|zone| zone.trim().to_owned()).collect()
}

/// Parses a value in the unit that ends the setting's name, like the flag of the same name.
pub(crate) fn parse_value(name: &str, value: &str) -> Result<u64, CliError> {
    let parsed = match name.rsplit('-').next() {
        Some("bytes") => quantity::bytes(value),
        Some("hours") => quantity::hours(value),
        Some("seconds") => quantity::seconds(value),
        Some("ms") => quantity::milliseconds(value),
        Some(_) | None => {
            let invalid = |_| CliError::usage(format!("{value:?} is not a number"), "");
            return value.parse().map_err(invalid);
        }
    };
    parsed.map_err(|error| CliError::usage(error.to_string(), ""))
}

/// Describes what applies while a setting has no cluster-wide value.
fn effect_if_unset(name: &str) -> &'static str {
    match Setting::named(name) {
        Some(
            Setting::StreamRetainBytes | Setting::StreamRetainHours | Setting::SnapshotLogBytes | Setting::ScanSeconds,
        ) => "set by each node's flag",
        Some(Setting::RollingSince) => "no rolling restart in progress",
        Some(Setting::RemoveDeadSeconds) => "dead voters are not removed",
        Some(Setting::PrincipalRequests | Setting::PrincipalConnections | Setting::PrincipalBytes) => "no limit",
        Some(Setting::TopicAutoPartitions) => "no topic is created on first use",
        Some(Setting::StreamSegmentBytes) => "segments have 64 MiB",
        Some(Setting::StreamLocalRetainBytes | Setting::StreamLocalRetainHours) => "no local limit",
        Some(Setting::IdempotencyKeySeconds) => "keys last 24 hours",
        Some(Setting::IdempotencyKeyBytes) => "keys may use 1 GiB",
        Some(Setting::IdempotencyKeysPaused) => "new keys are accepted, except after a stopped migration",
        Some(Setting::StandbyLagMaxMs) => "writes do not depend on the standbys",
        Some(Setting::Voters) => "new members become voters, and no spare replaces a dead voter",
        Some(Setting::ErasureSeconds) => "deleted values can stay in the nodes' files",
        Some(Setting::ConsumerSessionSeconds) => "sessions of the consumer protocol last 45 seconds",
        Some(Setting::TopicListVersions) => "topic lists omit the names STREAM.vN",
        None => "not set",
    }
}

async fn list(cluster: &ClusterFlags, environment: &Environment) -> anyhow::Result<()> {
    let list = cluster.admin(environment)?.cluster_settings().await?;
    let rows = list.settings.iter().map(|setting| {
        let value = setting.value.map(|value| value.to_string());
        let value = value.unwrap_or_else(|| effect_if_unset(&setting.name).to_owned());
        [setting.name.clone(), value]
    });
    let zones = list.leader_zones.as_deref().map(|zones| match zones {
        [] => [LEADER_ZONES.to_owned(), ANY_LEADER.to_owned()],
        zones => [LEADER_ZONES.to_owned(), zones.join(",")],
    });
    cluster.print(
        &list,
        output::table(["setting", "cluster-wide value"], rows.chain(zones)),
    )
}

async fn change_leader_zones(
    cluster: &ClusterFlags,
    environment: &Environment,
    zones: Vec<String>,
) -> anyhow::Result<()> {
    let changed = cluster.admin(environment)?.set_leader_zones(zones).await?;
    let text = match &changed.value[..] {
        [] => format!("{LEADER_ZONES} is cleared: {ANY_LEADER}"),
        zones => format!("{LEADER_ZONES} is {} on every node", zones.join(",")),
    };
    cluster.print(&changed, text)
}

async fn change(
    cluster: &ClusterFlags,
    environment: &Environment,
    name: &str,
    value: Option<u64>,
) -> anyhow::Result<()> {
    let admin = cluster.admin(environment)?;
    let changed = admin.change_setting(name, value).await?;
    match (cluster.json, value) {
        (true, _) => output::json(&changed),
        (false, Some(value)) => output::line(format!("{name} is {value} on every node")),
        (false, None) => output::line(format!("{name} is cleared: {}", effect_if_unset(name))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alias_resolves_to_stored_name() {
        for alias in ["scrub-interval", "scrub_interval"] {
            assert_eq!(canonical_name(alias).ok(), Some("scan-seconds"));
        }
    }

    #[test]
    fn only_settings_with_flags_mention_them() {
        assert!(effect_if_unset("scan-seconds").contains("flag"));
        assert!(!effect_if_unset("remove-dead-seconds").contains("flag"));
    }
}
