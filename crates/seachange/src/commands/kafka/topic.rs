//! `seachange topic`: manages plain Kafka topics.

use client::wire::{TopicDefaults, TopicRequest};
use environment::Environment;
use machine::kafka::{ChangeTopic, TopicStep};
use machine::limits::LARGE_KAFKA_BATCH_BYTES_MAX;

use crate::cli::connection::ClusterFlags;
use crate::cli::output;

/// Commands of `topic`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List plain topics; application streams are also topics, and are shown by `stream list`
    #[command(after_help = "Example:\n  seachange topic list")]
    List(ClusterFlags),
    /// Create a topic; records are retained for seven days unless retention.ms is set
    #[command(after_help = "Example:\n  seachange topic create orders --partitions 6 --config cleanup.policy=compact")]
    Create(ConfigureArguments),
    /// Add partitions to a topic, or change its configuration
    #[command(after_help = "Example:\n  seachange topic alter orders --config retention.ms=-1")]
    Alter(ConfigureArguments),
    /// Permanently delete a topic with its records and committed offsets
    #[command(after_help = "Example:\n  seachange topic delete orders")]
    Delete(TopicArguments),
    /// Show or change the defaults of topic configs
    #[command(after_help = "Example:\n  seachange topic defaults --config retention.ms=-1")]
    Defaults {
        /// Default to set, which also applies to existing topics; an empty value restores the built-in default
        #[arg(long, value_name = "NAME=VALUE", value_parser = config)]
        config: Vec<(String, String)>,
        #[command(flatten)]
        cluster: ClusterFlags,
    },
}

/// Arguments that identify a topic.
#[derive(Debug, clap::Args)]
pub struct TopicArguments {
    /// Topic name
    pub topic: String,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `topic create` and `topic alter`.
#[derive(Debug, clap::Args)]
pub struct ConfigureArguments {
    /// Number of partitions [default: 1 for a new topic, otherwise unchanged]
    #[arg(long, value_name = "COUNT")]
    pub partitions: Option<u32>,
    /// Set a Kafka topic config; an empty value restores the default
    #[arg(long, value_name = "NAME=VALUE", value_parser = config)]
    pub config: Vec<(String, String)>,
    #[command(flatten)]
    pub named: TopicArguments,
}

fn config(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text
        .split_once('=')
        .ok_or("expected NAME=VALUE, such as retention.ms=86400000")?;
    Ok((name.trim().to_owned(), value.trim().to_owned()))
}

impl ConfigureArguments {
    fn request(&self) -> TopicRequest {
        TopicRequest {
            partitions: self.partitions,
            configs: self.config.iter().cloned().collect(),
        }
    }
}

impl Command {
    /// Runs the command.
    ///
    /// # Errors
    /// The cluster rejected the request or did not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let admin = |named: &TopicArguments| named.cluster.admin(&environment);
        let (named, done, changed) = match &self {
            Command::Defaults { config, cluster } => return defaults(config, cluster, &environment).await,
            Command::List(cluster) => return list(cluster, &environment).await,
            Command::Create(arguments @ ConfigureArguments { named, .. }) => {
                let created = admin(named)?.create_topic(&named.topic, &arguments.request()).await?;
                (named, "created", created)
            }
            Command::Alter(arguments @ ConfigureArguments { named, .. }) => {
                let changed = admin(named)?.alter_topic(&named.topic, &arguments.request()).await?;
                (named, "changed", changed)
            }
            Command::Delete(named) => (named, "deleted", admin(named)?.delete_topic(&named.topic).await?),
        };
        for warning in self.warnings() {
            output::progress(format!("warning: {warning}"));
        }
        let text = format!("topic {} was {done} at index {}", named.topic, changed.index);
        named.cluster.print(&changed, text)
    }

    fn warnings(&self) -> Vec<String> {
        let (Command::Create(arguments) | Command::Alter(arguments)) = self else {
            return Vec::new();
        };
        let set = arguments
            .request()
            .configs
            .into_iter()
            .filter(|(_, value)| !value.is_empty());
        let configs = set.map(|(name, value)| (name, Some(value))).collect();
        let partitions = arguments.partitions;
        let step = if let Command::Create(_) = self {
            TopicStep::Create {
                partitions: partitions.unwrap_or(1),
                configs,
            }
        } else {
            TopicStep::Alter { partitions, configs }
        };
        let topic = arguments.named.topic.clone();
        ChangeTopic { topic, step }.warnings(LARGE_KAFKA_BATCH_BYTES_MAX)
    }
}

async fn list(cluster: &ClusterFlags, environment: &Environment) -> anyhow::Result<()> {
    let topics = cluster.admin(environment)?.topics().await?.topics;
    let if_empty = "There are no plain topics. Create one with: seachange topic create NAME";
    let heading = ["topic", "partitions", "bytes", "configs"];
    cluster.print_list(&topics, if_empty, heading, |topic| {
        let configs = topic.configs.iter().map(|(name, value)| format!("{name}={value}"));
        [
            topic.name.clone(),
            topic.partitions.len().to_string(),
            output::grouped(topic.bytes),
            configs.collect::<Vec<_>>().join(" "),
        ]
    })
}

async fn defaults(
    configs: &[(String, String)],
    cluster: &ClusterFlags,
    environment: &Environment,
) -> anyhow::Result<()> {
    let (admin, mut changes) = (cluster.admin(environment)?, TopicDefaults::default());
    if !configs.is_empty() {
        changes.configs = configs.iter().cloned().collect();
        admin.alter_topic_defaults(&changes).await?;
    }
    let defaults = admin.topic_defaults().await?;
    let text = if defaults.configs.is_empty() {
        "The built-in defaults apply.".to_owned()
    } else {
        output::table(
            ["config", "default"],
            defaults.configs.clone().into_iter().map(Into::into),
        )
    };
    cluster.print(&defaults, text)
}
