//! `seachange role`: manages roles, their grants and their holders.

use client::wire::{AccessCheck, AccessCheckParameters, RoleRecord};
use environment::Environment;

use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::output;

/// Commands of `role`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List roles with their grants and holders
    #[command(after_help = "Example:\n  seachange role list")]
    List(ClusterFlags),
    /// Create or update a custom role
    #[command(after_help = SET_HELP)]
    Set {
        /// Name of the role
        role: String,
        /// Permission to grant; may be repeated
        #[arg(long = "grant", value_name = "GRANT")]
        grants: Vec<String>,
        #[command(flatten)]
        cluster: ClusterFlags,
    },
    /// Remove a role; its holders lose its grants
    #[command(after_help = "Example:\n  seachange role remove clerk")]
    Remove {
        /// Name of the role
        role: String,
        #[command(flatten)]
        cluster: ClusterFlags,
    },
    /// Grant a role to a principal or a group
    #[command(
        alias = "give",
        after_help = "Examples:\n  seachange role grant clerk ada\n  seachange role grant reader group:audit"
    )]
    Grant(HolderArguments),
    /// Revoke a role from a principal or a group
    #[command(alias = "take", after_help = "Example:\n  seachange role revoke clerk ada")]
    Revoke(HolderArguments),
    /// Check whether a principal has a permission, and show which role grants it
    #[command(after_help = "Example:\n  seachange role check ada send ledger transfer")]
    Check(CheckArguments),
}

const SET_HELP: &str = "\
Example:
  seachange role set clerk --grant 'send ledger transfer'

A grant is a permission followed by the names it applies to. A trailing * matches all names with that prefix:
  see                          view status, applications, changes and settings; implied by any other permission
  read APP TABLE               read rows of tables
  query APP QUERY              run queries
  send APP COMMAND             send commands
  send documents write.NAME    write to one collection; piece.NAME uploads files, clear.NAME deletes all documents
  follow STREAM                read events of streams and records of topics
  consume STREAM CONSUMER      move the positions of stream consumers and consumer groups
  produce TOPIC                write to plain topics
  create TOPIC                 create plain topics
  manage TOPIC                 configure, trim and delete plain topics
  change APP                   install, upgrade and remove applications
  backup                       take backups, which contain all data; implied by operate
  operate                      manage members, the level, settings, backups and migrations
  administer                   manage access control and read the audit log
  vouch                        forward requests on behalf of other principals, as a gateway does";

/// Flags of `role grant` and `role revoke`.
#[derive(Debug, clap::Args)]
pub struct HolderArguments {
    /// Name of the role
    pub role: String,
    /// A principal, or group:NAME
    pub holder: String,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `role check`.
#[derive(Debug, clap::Args)]
pub struct CheckArguments {
    /// Principal to check
    pub principal: String,
    /// Permission to check, written as a grant
    #[arg(required = true, num_args = 1..=3, value_name = "PERMISSION")]
    pub right: Vec<String>,
    /// Group that the principal belongs to; may be repeated
    #[arg(long = "group", value_name = "NAME")]
    pub groups: Vec<String>,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl Command {
    /// Runs the command.
    ///
    /// # Errors
    /// The cluster rejected the request or did not respond. `check` also fails if the principal lacks the permission.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let (cluster, changed, text) = match self {
            Command::List(cluster) => {
                let list = cluster.admin(&environment)?.roles().await?;
                return cluster.print(&list, describe(&list.roles));
            }
            Command::Check(arguments) => return check(arguments, &environment).await,
            Command::Set { role, grants, cluster } => {
                let text = if grants.is_empty() {
                    format!("{role} grants nothing")
                } else {
                    format!("{role} grants {}", grants.join(", "))
                };
                let set = cluster.admin(&environment)?.set_role(&role, grants).await;
                (cluster, set, text)
            }
            Command::Remove { role, cluster } => {
                let removed = cluster.admin(&environment)?.remove_role(&role).await;
                (cluster, removed, format!("removed the role {role}"))
            }
            Command::Grant(HolderArguments { role, holder, cluster }) => {
                let provided = cluster.admin(&environment)?.assign_role(&role, &holder, true).await;
                (cluster, provided, format!("{holder} has the role {role}"))
            }
            Command::Revoke(HolderArguments { role, holder, cluster }) => {
                let taken = cluster.admin(&environment)?.assign_role(&role, &holder, false).await;
                (cluster, taken, format!("{holder} no longer has the role {role}"))
            }
        };
        let changed = changed?;
        cluster.print(&changed, text)
    }
}

async fn check(arguments: CheckArguments, environment: &Environment) -> anyhow::Result<()> {
    let (cluster, groups) = (arguments.cluster, arguments.groups);
    let request = AccessCheckParameters {
        principal: arguments.principal,
        right: arguments.right.join(" "),
        groups: (!groups.is_empty()).then(|| groups.join(",")),
    };
    let response = cluster.admin(environment)?.check_access(&request).await?;
    if cluster.json {
        return output::json(&response);
    }
    let AccessCheckParameters { principal, right, .. } = &request;
    match response {
        AccessCheck {
            allowed: true,
            role: Some(role),
            grant: Some(grant),
            holder,
            ..
        } => {
            let holder = holder.filter(|holder| holder != principal);
            let by = holder.map_or_else(String::new, |holder| format!(", which {holder} has"));
            output::line(format!("yes: role {role}{by} grants `{grant}`"))
        }
        AccessCheck {
            allowed: true,
            grant: Some(acl),
            holder: Some(holder),
            ..
        } => output::line(format!("yes: {holder} has the Kafka {acl}")),
        _ => {
            let reason = format!("no: none of the roles of {principal} grants `{right}`");
            Err(CliError::failed(reason, "Run `seachange role list` to see what each role grants.").into())
        }
    }
}

fn describe(roles: &[RoleRecord]) -> String {
    let row = |role: &RoleRecord| {
        let grants = if role.grants.is_empty() {
            "nothing".to_owned()
        } else {
            role.grants.join(", ")
        };
        [role.name.clone(), grants, role.holders.join(", ")]
    };
    output::table(["role", "grants", "holders"], roles.iter().map(row))
}
