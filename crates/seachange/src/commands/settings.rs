//! `seachange settings`: what is set for the cluster as a whole.

use client::wire::SettingRecord;
use environment::Environment;
use machine::Setting;

use crate::connection::{ClusterFlags, explain};
use crate::exit::Stopped;
use crate::{output, quantity};

/// Commands of `settings`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List what can be set, and what it is set to
    #[command(after_help = "Example:\n  seachange settings list")]
    List(ListArguments),
    /// Set something on every node, whatever its flags say
    #[command(
        after_help = "Examples:\n  seachange settings set stream-retain-hours 30d\n  seachange settings set snapshot-log-bytes 1GiB"
    )]
    Set(SetArguments),
    /// Leave it to the flags of each node again
    #[command(after_help = "Example:\n  seachange settings unset stream-retain-hours")]
    Unset(UnsetArguments),
}

/// Flags of `settings list`.
#[derive(Debug, clap::Args)]
pub struct ListArguments {
    /// Where the cluster is.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `settings set`.
#[derive(Debug, clap::Args)]
pub struct SetArguments {
    /// Its name
    pub name: String,
    /// A number, or as a flag has it: 256MiB, 10m
    pub value: String,
    /// Where the cluster is.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `settings unset`.
#[derive(Debug, clap::Args)]
pub struct UnsetArguments {
    /// Its name
    pub name: String,
    /// Where the cluster is.
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl Command {
    /// Runs it.
    ///
    /// # Errors
    /// The cluster refused, or gave no answer.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        match self {
            Command::List(ListArguments { cluster }) => list(&cluster, &environment).await,
            Command::Set(SetArguments { name, value, cluster }) => {
                let name = known(&name)?;
                let value = read(name, &value).map_err(|why| Stopped::usage(why, ""))?;
                change(&cluster, &environment, name, Some(value)).await
            }
            Command::Unset(UnsetArguments { name, cluster }) => {
                change(&cluster, &environment, known(&name)?, None).await
            }
        }
    }
}

/// Its name, also as the configuration file writes it.
fn known(name: &str) -> Result<&'static str, Stopped> {
    let setting = Setting::named(&name.replace('_', "-"));
    setting.map(Setting::name).ok_or_else(|| {
        let names = Setting::ALL.map(Setting::name).join(", ");
        Stopped::usage(
            format!("{name:?} cannot be set for the cluster as a whole"),
            format!("What can: {names}."),
        )
    })
}

/// By the unit in the name, as the flag of that name is read.
fn read(name: &str, value: &str) -> Result<u64, String> {
    match name.rsplit('-').next() {
        Some("bytes") => quantity::bytes(value),
        Some("hours") => quantity::hours(value),
        Some("seconds") => quantity::seconds(value),
        Some(_) | None => value.parse().map_err(|_| format!("{value:?} is no number")),
    }
}

async fn list(cluster: &ClusterFlags, environment: &Environment) -> anyhow::Result<()> {
    let list = cluster.admin(environment)?.settings().await.map_err(explain)?;
    if cluster.json {
        return output::json(&list);
    }
    let heading = ["setting", "for the cluster"].map(str::to_owned).to_vec();
    let row = |setting: &SettingRecord| {
        let unset = match Setting::named(&setting.name) {
            Some(Setting::RollingSince) => "no roll is under way",
            Some(Setting::PrincipalRequests | Setting::PrincipalConnections | Setting::PrincipalBytes) => "no limit",
            Some(Setting::TopicAutoPartitions) => "no topic is created on first use",
            Some(_) | None => "by each node's flag",
        };
        let value = setting
            .value
            .map_or_else(|| unset.to_owned(), |value| value.to_string());
        vec![setting.name.clone(), value]
    };
    let rows: Vec<_> = std::iter::once(heading).chain(list.settings.iter().map(row)).collect();
    output::line(output::columns(&rows))
}

async fn change(
    cluster: &ClusterFlags,
    environment: &Environment,
    name: &str,
    value: Option<u64>,
) -> anyhow::Result<()> {
    let admin = cluster.admin(environment)?;
    let changed = admin.change_setting(name, value).await.map_err(explain)?;
    match (cluster.json, value) {
        (true, _) => output::json(&changed),
        (false, Some(value)) => output::line(format!("{name} is {value} on every node")),
        (false, None) => output::line(format!("{name} is what each node's flag says")),
    }
}
