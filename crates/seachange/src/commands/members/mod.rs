//! `seachange members`: shows and changes the cluster's members, voters and leader.

pub(super) mod fault_tolerance;
pub mod recover;
pub mod roll;

use std::time::Duration;

use client::Admin;
use client::wire::{AnyChange, ClusterMembers, Code, Member, MemberRequest, MembersRequest, Stage};
use environment::Environment;

use crate::cli::connection::{ClusterFlags, explain};
use crate::cli::exit::CliError;
use crate::cli::output;
use crate::cli::waiter::Waiter;

/// The poll interval while waiting for a membership change.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The number of polls before the command stops waiting. A new member may need longer to catch up.
const POLLS_MAX: u32 = 100;

/// The subcommands of `members`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List the members
    #[command(after_help = "Example:\n  seachange members list")]
    List(ClusterFlags),
    /// Print the command that starts a new member, and wait until it is a voter
    #[command(after_help = "Example:\n  seachange members add d")]
    Add {
        /// Name of the new member
        name: String,
        #[command(flatten)]
        flags: ChangeFlags,
    },
    /// Remove a member permanently; it may be offline
    #[command(after_help = "Example:\n  seachange members remove c")]
    Remove(MemberArguments),
    /// Replace a member with one that has already joined
    #[command(after_help = "Example:\n  seachange members replace c d")]
    Replace {
        /// Name or id of the member to remove
        old: String,
        /// Name or id of the new member; start it with --join first
        new: Option<String>,
        #[command(flatten)]
        flags: ChangeFlags,
    },
    /// Promote a learner to voter
    #[command(after_help = "Example:\n  seachange members promote d\n\n\
        The learner first verifies its rows. If they are damaged, the command waits until it is rebuilt.")]
    Promote(MemberArguments),
    /// Demote a voter to learner
    #[command(after_help = "Example:\n  seachange members demote d")]
    Demote(MemberArguments),
    /// Specify the complete set of voters; all differences are applied in one change
    #[command(after_help = "Example:\n  seachange members set d,e,f")]
    Set {
        /// Comma-separated names or ids
        #[arg(value_delimiter = ',', required = true)]
        members: Vec<String>,
        #[command(flatten)]
        flags: ChangeFlags,
    },
    /// Transfer leadership to a member
    #[command(alias = "lead", after_help = "Example:\n  seachange members transfer-leadership b")]
    TransferLeadership {
        /// Name or id of the member
        member: String,
        #[command(flatten)]
        cluster: ClusterFlags,
    },
    /// Prepare a member to be stopped: move leadership away and fail /readyz until it restarts. Rejected if the quorum
    /// needs it because another voter is unavailable or drained
    #[command(after_help = "Example:\n  seachange members drain b")]
    Drain(DrainArguments),
}

/// The flags that all membership changes share.
#[derive(Debug, clap::Args)]
pub struct ChangeFlags {
    /// Show how many members may fail before, during and after the change, without making it
    #[arg(long)]
    pub dry_run: bool,
    /// Allow a change that lowers fault tolerance during or after it
    #[arg(long)]
    pub allow_degraded: bool,
    /// Use a single-step change instead of joint consensus; requires adding or removing exactly one voter
    #[arg(long, conflicts_with = "join_first")]
    pub one_step: bool,
    /// Make new members voters immediately, which lowers fault tolerance until they catch up. NAME=HOST:PORT then
    /// specifies a member that has not started yet, with its peer address
    #[arg(long)]
    pub join_first: bool,
    /// Reason to record in the change's history
    #[arg(long)]
    pub reason: Option<String>,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `members remove`, `promote` and `demote`.
#[derive(Debug, clap::Args)]
pub struct MemberArguments {
    /// Name or id of the member
    pub member: String,
    #[command(flatten)]
    pub flags: ChangeFlags,
}

/// Flags of `members drain`.
#[derive(Debug, clap::Args)]
pub struct DrainArguments {
    /// Name or id of the member
    pub member: String,
    /// Cancel the drain
    #[arg(long, alias = "end")]
    pub cancel: bool,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl Command {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or does not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        match self {
            Command::List(cluster) => list(&cluster, &environment).await,
            Command::Add { name, flags } if flags.join_first => {
                if address_of(&name).is_none() {
                    let remedy = format!("Specify its peer address: {name}=HOST:PORT.");
                    return Err(CliError::usage(format!("{name:?} has no address"), remedy).into());
                }
                let with = |members: Vec<Member>| {
                    let mut voters = voter_ids(&members, None);
                    voters.push(name);
                    Ok(voters_request(voters))
                };
                change(flags, &environment, with).await
            }
            Command::Add { name, flags } => {
                if flags.dry_run || flags.one_step || address_of(&name).is_some() {
                    let remedy = "Start the node, and it becomes a voter once it has caught up. To make it a voter before \
                         that, use --join-first with NAME=HOST:PORT.";
                    let what = "--dry-run, --one-step and NAME=HOST:PORT require --join-first when adding a member";
                    return Err(CliError::usage(what, remedy).into());
                }
                add(&name, &flags.cluster, &environment).await
            }
            Command::Remove(MemberArguments { member, flags }) => {
                change(flags, &environment, |members| remove(&members, &member)).await
            }
            Command::Replace { old, new, flags } => {
                let new = new.ok_or_else(|| missing_replacement(&old))?;
                reject_standby(&flags.cluster, &environment, &old).await?;
                change(flags, &environment, |members| replace(&members, &old, &new)).await
            }
            Command::Promote(MemberArguments { member, flags }) => {
                change(flags, &environment, |members| promote(&members, &member)).await
            }
            Command::Demote(MemberArguments { member, flags }) => {
                let without = |members: Vec<Member>| {
                    let demoted = find_member(&members, &member)?.node;
                    Ok(MembersRequest {
                        demote: vec![demoted.to_string()],
                        ..voters_request(voter_ids(&members, Some(demoted)))
                    })
                };
                change(flags, &environment, without).await
            }
            Command::Set { members, flags } => change(flags, &environment, |_| Ok(voters_request(members))).await,
            Command::TransferLeadership { member, cluster } => {
                transfer_leadership(&member, &cluster, &environment).await
            }
            Command::Drain(arguments) => drain(arguments, &environment).await,
        }
    }
}

fn voters_request(voters: Vec<String>) -> MembersRequest {
    MembersRequest {
        voters,
        ..MembersRequest::default()
    }
}

/// Returns the ids of the voters, except for the member `except`.
fn voter_ids(members: &[Member], except: Option<u64>) -> Vec<String> {
    let voters = members.iter().filter(|it| it.voter && Some(it.node) != except);
    voters.map(|member| member.node.to_string()).collect()
}

fn is_named(member: &Member, name_or_id: &str) -> bool {
    member.name == name_or_id || member.node.to_string() == name_or_id
}

/// Returns the member with this name or id.
fn find_member<'m>(members: &'m [Member], name: &str) -> Result<&'m Member, CliError> {
    let found: Vec<&Member> = members.iter().filter(|member| is_named(member, name)).collect();
    let remedy = "`seachange members list` shows the names and ids.";
    match found[..] {
        [one] => Ok(one),
        [] => Err(CliError::failed(format!("no member is named {name:?}"), remedy)),
        _ => Err(CliError::failed(
            format!("{} members are named {name:?}: specify the id", found.len()),
            remedy,
        )),
    }
}

fn promote(members: &[Member], name: &str) -> Result<MembersRequest, CliError> {
    let promoted = find_member(members, name)?;
    if promoted.voter {
        let remedy = "`seachange members list` shows which members vote.";
        let what = format!("{name} is already a voter");
        return Err(CliError::failed(what, remedy).with_code(Code::ChangeRefused.name()));
    }
    let mut voters = voter_ids(members, None);
    voters.push(promoted.node.to_string());
    Ok(voters_request(voters))
}

fn remove(members: &[Member], name: &str) -> Result<MembersRequest, CliError> {
    let removed = find_member(members, name)?;
    Ok(MembersRequest {
        remove: (!removed.voter).then(|| removed.node.to_string()).into_iter().collect(),
        ..voters_request(voter_ids(members, Some(removed.node)))
    })
}

fn replace(members: &[Member], old: &str, new: &str) -> Result<MembersRequest, CliError> {
    let mut request = remove(members, old)?;
    request.voters.push(match address_of(new) {
        Some(_) => new.to_owned(),
        None => match find_member(members, new)? {
            incoming if incoming.voter => {
                let remedy = format!("To only remove the old voter, run: seachange members remove {old}.");
                return Err(CliError::failed(format!("{new} is already a voter"), remedy));
            }
            incoming => incoming.node.to_string(),
        },
    });
    // A learner that replaces itself is only promoted.
    request.remove.retain(|node| !request.voters.contains(node));
    Ok(request)
}

/// Rejects the replacement of a standby, because the new member would become a voter.
async fn reject_standby(cluster: &ClusterFlags, environment: &Environment, old: &str) -> anyhow::Result<()> {
    let list = cluster.admin(environment)?.here().cluster_members().await?;
    if list.standbys.contains(&find_member(&list.members, old)?.node) {
        let remedy = format!("Start the new node with --standby, and then run: seachange members remove {old}.");
        let what = format!("{old} is a standby, and its replacement would become a voter");
        return Err(CliError::failed(what, remedy)
            .with_code(Code::ChangeRefused.name())
            .into());
    }
    Ok(())
}

/// Parses `NAME=HOST:PORT`, which specifies a member that has not started yet.
fn address_of(voter: &str) -> Option<(&str, &str)> {
    voter.rsplit_once('=')
}

fn missing_replacement(old: &str) -> CliError {
    CliError::usage(
        format!("no replacement for {old:?} was specified"),
        format!(
            "If {old} is lost, start a node with its name in an empty directory: seachange serve --name {old} \
                 --join HOST:PORT; it replaces the old member automatically. Otherwise, start a node with another \
                 name, and specify that name here."
        ),
    )
}

async fn list(cluster: &ClusterFlags, environment: &Environment) -> anyhow::Result<()> {
    let admin = cluster.admin(environment)?.here();
    let list = members_from_leader(&admin).await?;
    let spares = topology(&admin).await.spares;
    let heading = ["id", "name", "votes", "zone", "http", "peer", ""];
    let row = |member: &Member| {
        let votes = match (member.voter, member.learner) {
            (true, _) => "yes",
            (false, _) if spares.contains(&member.node) => "spare",
            (false, true) => "no",
            (false, false) => "not yet",
        };
        [
            member.node.to_string(),
            member.name.clone(),
            votes.to_owned(),
            member.zone.clone(),
            member.http_address.clone(),
            member.peer_address.clone(),
            remark(member, list.standbys.contains(&member.node)),
        ]
    };
    cluster.print(&list, output::table(heading, list.members.iter().map(row)))
}

/// Returns the desired topology, which is empty if it is unset or unknown. It only supplements the member list.
async fn topology(admin: &Admin) -> client::wire::Topology {
    let status = admin.node_status().await.ok();
    status.and_then(|status| status.topology).unwrap_or_default()
}

fn remark(member: &Member, is_standby: bool) -> String {
    let lacks = member.lacks_bytes.filter(|_| !member.voter);
    let lacks = lacks.map(|bytes| {
        let soon = member.caught_up_in_seconds.filter(|seconds| *seconds > 0);
        let soon = soon.map_or_else(String::new, |seconds| format!(", about {seconds} s"));
        format!("behind by {}{soon}", client::health::format::bytes(bytes as f64))
    });
    let is = [
        (member.leader, "leader"),
        (is_standby, "standby"),
        (member.drained, "drained"),
    ];
    let is = is.into_iter().filter(|(is, _)| *is).map(|(_, what)| what.to_owned());
    is.chain(lacks).collect::<Vec<_>>().join(", ")
}

/// Returns the leader's member list if the leader is reachable, because only the leader knows the others' replication
/// progress.
async fn members_from_leader(admin: &Admin) -> anyhow::Result<ClusterMembers> {
    let list = admin.cluster_members().await?;
    let Some(leader) = list.members.iter().find(|member| member.leader) else {
        return Ok(list);
    };
    Ok(admin_of(admin, leader)?.cluster_members().await.unwrap_or(list))
}

/// Returns a client for one member. The address comes from the cluster, so an invalid one is not a usage error.
fn admin_of(admin: &Admin, member: &Member) -> Result<Admin, CliError> {
    let admin = admin.at(&member.http_address);
    admin.map_err(|error| CliError::failed(error.to_string(), ""))
}

async fn wait_for_members(admin: &Admin, environment: &Environment, accepted: String) -> Waiter {
    Waiter::start(admin, environment, accepted, "seachange members list".to_owned()).await
}

async fn add(name: &str, cluster: &ClusterFlags, environment: &Environment) -> anyhow::Result<()> {
    let admin = cluster.admin(environment)?.here();
    let list = admin.members().await?;
    let is_voter = |member: &&Member| member.name == name && member.voter;
    if list.members.iter().any(|member| is_voter(&member)) {
        let remedy =
            format!("If it is lost, start it in an empty directory: seachange serve --name {name} --join HOST:PORT");
        return Err(CliError::failed(format!("a member named {name:?} is already a voter"), remedy).into());
    }
    if let Some(learner) = list.members.iter().find(|member| member.name == name && member.learner) {
        let what = format!("{name}, node {}, is a learner", learner.node);
        return Err(CliError::failed(what, format!("To make it a voter: seachange members promote {name}.")).into());
    }
    let voters = voter_ids(&list.members, None).len() as u64;
    let desired = topology(&admin).await.voters;
    if let Some(desired) = desired.filter(|desired| voters >= *desired) {
        let what = format!("{name} would remain a spare, because the setting voters is {desired}");
        return Err(CliError::failed(what, "Raise it first: seachange settings set voters N.").into());
    }
    let accepted = format!("{name} becomes a voter once it has joined and caught up");
    let waiter = wait_for_members(&admin, environment, accepted).await;
    let leader = list.members.iter().find(|member| member.leader);
    let to_join = leader.or(list.members.first());
    if let Some(member) = to_join.filter(|_| !list.members.iter().any(|member| member.name == name)) {
        let peer = &member.peer_address;
        let hint = format!(
            "on the new machine run: seachange serve --name {name} --join {peer}
waiting until it is a voter"
        );
        if cluster.json {
            output::progress(hint);
        } else {
            output::line(hint)?;
        }
    } else {
        output::progress(format!(
            "waiting until {name} has caught up: seachange members list shows its progress"
        ));
    }
    loop {
        let list = waiter.read(|| admin.members()).await?;
        if let Some(member) = list.members.iter().find(is_voter) {
            return cluster.print(member, format!("{name} is a voter"));
        }
        environment.sleep(POLL_INTERVAL).await;
    }
}

async fn transfer_leadership(name: &str, cluster: &ClusterFlags, environment: &Environment) -> anyhow::Result<()> {
    let admin = cluster.admin(environment)?.here();
    let lead = MemberRequest {
        lead: Some(true),
        ..MemberRequest::default()
    };
    let waiter = wait_for_members(&admin, environment, format!("the transfer to {name} was requested")).await;
    admin.update_member(name, &lead).await?;
    for _ in 0..POLLS_MAX {
        let list = waiter.read(|| admin.members()).await?;
        let member = find_member(&list.members, name)?;
        if member.leader {
            return cluster.print(member, format!("{name} is the leader"));
        }
        environment.sleep(POLL_INTERVAL).await;
    }
    let what = format!("{name} did not become the leader");
    let remedy = "Check with seachange status that it is running and has caught up.";
    Err(CliError::failed(what, remedy).into())
}

async fn drain(arguments: DrainArguments, environment: &Environment) -> anyhow::Result<()> {
    let (name, cluster) = (&arguments.member, &arguments.cluster);
    let admin = cluster.admin(environment)?.here();
    let set_drained = async |drained: bool| {
        let request = MemberRequest {
            drained: Some(drained),
            ..MemberRequest::default()
        };
        admin.update_member(name, &request).await.map_err(explain)
    };
    let drained = !arguments.cancel;
    // The member list may come from a node that has not yet applied the request.
    let updated = |member: &Member| Member {
        drained,
        ..member.clone()
    };
    let before = admin.members().await?.members;
    let voters = before.iter().filter(|member| member.voter).count();
    if drained && voters == 1 && find_member(&before, name).is_ok_and(|member| member.voter) {
        let what = format!("cannot drain {name}: no other voter can take over as leader (members_degrade)");
        let error = CliError::failed(
            what,
            "Add voters first, or stop it without a drain, which causes an outage.",
        );
        return Err(error.with_code("change_refused").into());
    }
    set_drained(drained).await?;
    if arguments.cancel {
        let member = updated(find_member(&before, name)?);
        return cluster.print(&member, format!("{name} is no longer drained"));
    }
    let waiter = wait_for_members(&admin, environment, format!("the drain of {name} was accepted")).await;
    for _ in 0..POLLS_MAX {
        let list = waiter.read(|| admin.members()).await?;
        let member = find_member(&list.members, name)?;
        if list.leader.is_some() && !member.leader {
            let message = if member.voter && voters == 2 {
                output::progress(format!(
                    "warning: the cluster has only two voters, so it has no quorum while {name} is stopped."
                ));
                format!("{name} is drained")
            } else if leader_checks_quorum(&before) {
                format!("{name} can be stopped; it serves again after it restarts")
            } else {
                output::progress(
                    "warning: the leader may not have checked that a quorum remains. Run seachange status before you stop the member.",
                );
                format!("{name} is drained")
            };
            return cluster.print(&updated(member), message);
        }
        environment.sleep(POLL_INTERVAL).await;
    }
    set_drained(false).await.map_err(|error| waiter.explain(error))?;
    let what = format!("cannot drain {name}: no other voter took over as leader, so the drain was cancelled");
    Err(CliError::failed(what, "Run seachange status to check the other voters.").into())
}

/// Returns whether the leader's release rejects a drain that would leave no quorum.
fn leader_checks_quorum(members: &[Member]) -> bool {
    let leader = members.iter().find(|member| member.leader);
    leader.is_some_and(|leader| !leader.binary.starts_with("0.2."))
}

async fn change(
    flags: ChangeFlags,
    environment: &Environment,
    plan: impl FnOnce(Vec<Member>) -> Result<MembersRequest, CliError>,
) -> anyhow::Result<()> {
    let cluster = &flags.cluster;
    let admin = cluster.admin(environment)?.here();
    let members = admin.members().await?.members;
    let request = MembersRequest {
        before: Some(voter_ids(&members, None)),
        allow_degraded: flags.allow_degraded,
        one_step: flags.one_step,
        join_first: flags.join_first,
        reason: flags.reason,
        ..plan(members.clone())?
    };
    if request.voters.len() == 1 && voter_ids(&members, None).len() > 1 && !cluster.json {
        output::progress(
            "warning: the only voter stores a second copy of its rows, and rejects writes unless its disk can hold three \
times their stored size. `seachange status` shows that size.",
        );
    }
    if flags.dry_run {
        let tolerance = admin.dry_run_members(&request).await?;
        return fault_tolerance::show(&tolerance, cluster.json);
    }
    let id = admin.change_members(&request).await?.change;
    // Prefer the members that remain, because a removed member never learns that the change has ended.
    let stays = |member: &&Member| request.voters.iter().any(|name| is_named(member, name));
    let remaining = members.iter().filter(stays).map(|member| member.http_address.clone());
    let preferred = ClusterFlags {
        at: remaining.chain(cluster.at.iter().cloned()).collect(),
        ..cluster.clone()
    };
    let admin = preferred.admin(environment).unwrap_or(admin).here();
    let change = wait_for_change(&admin, environment, id).await?;
    let summary = summarize(&members, &request);
    if change.stage == Stage::Aborted {
        let what = format!("change {id}, {summary}, was aborted: nothing has changed");
        return Err(CliError::failed(what, format!("seachange change show {id} shows why.")).into());
    }
    if cluster.json {
        return output::json(&change);
    }
    let suffix = if change.stage.is_final() {
        String::new()
    } else {
        format!("; it continues in the background: seachange change show {id}")
    };
    output::line(format!("change {id}: {summary}, {}{suffix}", change.stage))?;
    for blocker in &change.blockers {
        output::line(format!("waiting: {}", blocker.what))?;
    }
    let known = members.iter().find(|member| member.leader).or(members.first());
    for (name, address) in request.voters.iter().filter_map(|voter| address_of(voter)) {
        let join = known.map_or("HOST:PORT", |member| &member.peer_address);
        output::line(format!(
            "{name} is a voter, and counts as failed until it has caught up: seachange serve --name {name} \
                 --peer {address} --join {join}"
        ))?;
    }
    Ok(())
}

/// Describes a membership change with the members' names. The cluster's own description uses node ids.
fn summarize(members: &[Member], request: &MembersRequest) -> String {
    let names = |specified: &[String]| {
        let names = specified.iter().map(|member| match find_member(members, member) {
            Ok(member) => member.name.as_str(),
            Err(_) => address_of(member).map_or(member.as_str(), |(name, _)| name),
        });
        let mut names: Vec<&str> = names.collect();
        names.sort_unstable();
        names.join(", ")
    };
    if !request.demote.is_empty() && request.before.as_ref() == Some(&request.voters) {
        format!("exclusion of {} from the spares", names(&request.demote))
    } else if request.remove.is_empty() {
        let before = names(request.before.as_deref().unwrap_or_default());
        format!("voters from {before} to {}", names(&request.voters))
    } else {
        format!("removal of {}", names(&request.remove))
    }
}

/// Waits for a change to end, and returns it. After a timeout, returns its current state.
pub(super) async fn wait_for_change(admin: &Admin, environment: &Environment, id: u64) -> anyhow::Result<AnyChange> {
    let waiter = Waiter::local_change(admin, environment, id).await;
    let mut polls = 0;
    loop {
        let change = waiter.find_change(admin, id).await?;
        if change.stage.is_final() || polls >= POLLS_MAX {
            return Ok(change);
        }
        polls += 1;
        environment.sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaced_learner_is_removed() {
        let members = [1, 2, 3].map(|node| {
            let member = serde_json::json!({
                "node": node, "name": format!("n{node}"), "http_address": "", "peer_address": "", "voter": node == 1,
                "leader": false, "binary": ""
            });
            serde_json::from_value(member).unwrap()
        });
        for (old, expected) in [("n1", ["3", ""]), ("n2", ["1,3", "2"]), ("n3", ["1,3", ""])] {
            let request = replace(&members, old, "n3").unwrap();
            assert_eq!([request.voters.join(","), request.remove.join(",")], expected);
        }
    }
}
