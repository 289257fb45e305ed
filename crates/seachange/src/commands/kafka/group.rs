//! `seachange group`: shows Kafka consumer groups.

use client::wire::{Code, GroupRecord, GroupState, GroupsParameters};
use environment::Environment;

use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::output;

/// Commands of `group`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List the consumer groups with their state and total lag; named consumers appear as groups without members
    #[command(after_help = "Example:\n  seachange group list --topic orders")]
    List {
        /// List only the groups that read this topic or stream
        #[arg(long)]
        topic: Option<String>,
        #[command(flatten)]
        cluster: ClusterFlags,
    },
    /// Show a group's members, and its committed offset and lag in each partition
    #[command(after_help = "Example:\n  seachange group show billing")]
    Show {
        /// Name of the group
        name: String,
        #[command(flatten)]
        cluster: ClusterFlags,
    },
}

impl Command {
    /// Runs the command.
    ///
    /// # Errors
    /// The group does not exist, or the cluster did not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let mut parameters = GroupsParameters::default();
        match self {
            Command::List { topic, cluster } => {
                parameters.topic = topic;
                let groups = cluster.admin(&environment)?.groups(&parameters).await?.groups;
                let heading = ["group", "state", "members", "topics", "lag"];
                cluster.print_list(&groups, "There are no consumer groups.", heading, summary)
            }
            Command::Show { name, cluster } => {
                parameters.name = Some(name.clone());
                let groups = cluster.admin(&environment)?.groups(&parameters).await?.groups;
                let Some(group) = groups.first() else {
                    let what = format!("there is no consumer group {name:?}");
                    let error = CliError::failed(what, "`seachange group list` lists the groups.");
                    return Err(error.with_code(Code::UnknownConsumer.name()).into());
                };
                cluster.print(group, details(group))
            }
        }
    }
}

fn state(group: &GroupRecord) -> String {
    let state = match group.state {
        None => "named consumer",
        Some(GroupState::Empty) => "empty",
        Some(GroupState::Stable) => "stable",
        Some(_) => "rebalancing",
    };
    state.to_owned()
}

fn summary(group: &GroupRecord) -> [String; 5] {
    let mut topics: Vec<&str> = group.partitions.iter().map(|one| one.topic.as_str()).collect();
    topics.dedup();
    [
        group.name.clone(),
        state(group),
        group.members.len().to_string(),
        topics.join(" "),
        output::grouped(group.lag),
    ]
}

fn details(group: &GroupRecord) -> String {
    let mut sections = vec![output::fields([
        ("group", group.name.clone()),
        ("state", state(group)),
        ("lag", output::grouped(group.lag)),
    ])];
    if !group.members.is_empty() {
        let members = group.members.iter();
        let rows = members.map(|member| [&member.id, &member.client_id, &member.host].map(String::clone));
        sections.push(output::table(["member", "client", "host"], rows));
    }
    if !group.partitions.is_empty() {
        let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
        let rows = group.partitions.iter().map(|partition| {
            [
                partition.topic.clone(),
                partition.partition.to_string(),
                or_dash(partition.offset.map(|offset| offset.to_string())),
                partition.end.to_string(),
                or_dash(partition.lag.map(output::grouped)),
                output::grouped(partition.missed),
                or_dash(partition.member.clone()),
            ]
        });
        let heading = ["topic", "partition", "offset", "end", "lag", "missed", "member"];
        sections.push(output::table(heading, rows));
    }
    sections.join("\n\n")
}
