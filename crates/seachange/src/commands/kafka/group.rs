//! `seachange group`: shows, resets and deletes Kafka consumer groups.

use client::wire::{Code, GroupChanged, GroupRecord, GroupReset, GroupState, GroupType, GroupsParameters, ResetTarget};
use environment::Environment;

use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::{output, quantity};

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
    /// Set the offsets of a group that has no members
    #[command(after_help = "Example:\n  seachange group reset billing --topic orders --to earliest")]
    Reset {
        /// Name of the group
        name: String,
        /// New position: earliest, latest, an offset, or a UTC time such as 2026-12-23T13:00:00Z
        #[arg(long, value_name = "POSITION", value_parser = target)]
        to: ResetTarget,
        /// Topic to reset (default: all partitions in which the group has an offset)
        #[arg(long)]
        topic: Option<String>,
        /// Reset only this partition
        #[arg(long, requires = "topic")]
        partition: Option<u32>,
        /// Show the new offsets without storing them
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        cluster: ClusterFlags,
    },
    /// Delete a group that has no members, with its offsets
    #[command(after_help = "Example:\n  seachange group delete billing")]
    Delete {
        /// Name of the group
        name: String,
        #[command(flatten)]
        cluster: ClusterFlags,
    },
}

fn target(text: &str) -> Result<ResetTarget, &'static str> {
    match (text, text.parse(), quantity::time_ms(text)) {
        ("earliest" | "start", ..) => Ok(ResetTarget::Earliest),
        ("latest" | "end", ..) => Ok(ResetTarget::Latest),
        (_, Ok(offset), _) => Ok(ResetTarget::Offset(offset)),
        (.., Ok(ms)) => Ok(ResetTarget::TimeMs(ms)),
        _ => Err("expected earliest, latest, an offset, or a UTC time such as 2026-12-23T13:00:00Z"),
    }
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
            Command::Reset {
                name,
                to,
                topic,
                partition,
                dry_run,
                cluster,
            } => {
                let mut reset = GroupReset::default();
                (reset.to, reset.topic, reset.partition, reset.dry_run) = (to, topic, partition, dry_run);
                let changed = cluster.admin(&environment)?.reset_group(&name, &reset).await?;
                let note = if dry_run {
                    "\nDry run: no offset was changed."
                } else {
                    ""
                };
                cluster.print(&changed, new_offsets(&changed) + note)
            }
            Command::Delete { name, cluster } => {
                let deleted = cluster.admin(&environment)?.delete_group(&name).await?;
                cluster.print(&deleted, format!("group {name:?} was deleted"))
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
    let mut fields = vec![("group", group.name.clone()), ("state", state(group))];
    if group.group_type == Some(GroupType::Consumer) {
        fields.push(("protocol", "consumer".to_owned()));
        fields.extend((!group.members.is_empty()).then(|| ("assignor", group.protocol.clone())));
    }
    fields.push(("lag", output::grouped(group.lag)));
    let mut sections = vec![output::fields(fields)];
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

fn new_offsets(changed: &GroupChanged) -> String {
    let rows = changed.offsets.iter().map(|it| {
        let previous = it.previous.map_or_else(|| "-".to_owned(), |offset| offset.to_string());
        [
            it.topic.clone(),
            it.partition.to_string(),
            previous,
            it.offset.to_string(),
        ]
    });
    output::table(["topic", "partition", "previous", "offset"], rows)
}
