//! `seachange admission`: restricts joining to admitted node names.

use client::Admin;
use client::wire::{AdmissionInfo, CertificateRecord, MemberCertificate, TlsInfo};
use environment::Environment;

use crate::cli::connection::ClusterFlags;
use crate::cli::output;

/// Commands of `admission`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Show the admitted names, and the certificates of current and removed members
    #[command(after_help = "Example:\n  seachange admission show")]
    Show(ClusterFlags),
    /// Admit the current members' names, and reject nodes that join under any other name
    #[command(after_help = RESTRICT_HELP)]
    Restrict(ClusterFlags),
    /// Let nodes join under any name again
    #[command(after_help = "Example:\n  seachange admission open")]
    Open(ClusterFlags),
    /// Allow a node to join under a name
    #[command(after_help = "Example:\n  seachange admission admit d")]
    Admit(NameArguments),
    /// Withdraw the admission of a name; a member with that name remains a member
    #[command(after_help = "Example:\n  seachange admission withdraw d")]
    Withdraw(NameArguments),
}

const RESTRICT_HELP: &str = "\
Example:
  seachange admission restrict

A joining node must then present a certificate for its name. Removing a member withdraws the admission of its name.
Requires level 3.";

/// Flags of `admission admit` and `admission withdraw`.
#[derive(Debug, clap::Args)]
pub struct NameArguments {
    /// Name of the node, as in seachange serve --name
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub name: String,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl Command {
    /// Runs the command.
    ///
    /// # Errors
    /// The cluster rejected the request or did not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        match self {
            Command::Show(cluster) => {
                let info = cluster.admin(&environment)?.admission().await?;
                cluster.print(&info, describe(&info))
            }
            Command::Restrict(cluster) => {
                let admin = cluster.admin(&environment)?;
                let changed = admin.restrict_joining(true).await?;
                let info = admin.admission().await?;
                if info.members.is_empty() && !cluster.json {
                    output::progress("No member has reported a certificate. A node cannot join without TLS now.");
                }
                for name in members_that_cannot_rejoin(&admin).await {
                    output::progress(format!(
                        "warning: the certificate of {} does not contain that name, so the node cannot rejoin if it loses \
                         its data. Give it a separate certificate (seachange cert create-node).",
                        output::one_line(&name)
                    ));
                }
                cluster.print(&changed, summary(&info))
            }
            Command::Open(cluster) => {
                let changed = cluster.admin(&environment)?.restrict_joining(false).await?;
                cluster.print(&changed, "joining is not restricted")
            }
            Command::Admit(NameArguments { name, cluster }) => {
                let changed = cluster.admin(&environment)?.admit_node(&name).await?;
                cluster.print(&changed, format!("admitted {name}"))
            }
            Command::Withdraw(NameArguments { name, cluster }) => {
                let changed = cluster.admin(&environment)?.withdraw_admission(&name).await?;
                cluster.print(&changed, format!("withdrew the admission of {name}"))
            }
        }
    }
}

/// Returns the members whose certificate lacks their exact name. Members that do not respond are omitted.
async fn members_that_cannot_rejoin(admin: &Admin) -> Vec<String> {
    #[derive(serde::Deserialize)]
    struct Members {
        members: Vec<Member>,
    }
    #[derive(serde::Deserialize)]
    struct Member {
        name: String,
        tls: Option<TlsInfo>,
    }
    let list = admin.http().get_json::<Members>("/v1/tls/members").await;
    let members = list.map(|list| list.members).unwrap_or_default().into_iter();
    let unnamed = |member: Member| (!has_name(&member.tls?.certificate?, &member.name)).then_some(member.name);
    members.filter_map(unnamed).collect()
}

fn has_name(certificate: &CertificateRecord, name: &str) -> bool {
    let mut names = certificate.hosts.iter().chain([&certificate.name]);
    names.any(|it| it.eq_ignore_ascii_case(name))
}

fn summary(info: &AdmissionInfo) -> String {
    let state = if info.restricted { "is" } else { "is not" };
    let names = if info.names.is_empty() {
        "none".to_owned()
    } else {
        output::one_line(&info.names.join(", ")).into_owned()
    };
    format!("joining {state} restricted; admitted names: {names}")
}

fn describe(info: &AdmissionInfo) -> String {
    if info.members.is_empty() && info.removed.is_empty() {
        return summary(info);
    }
    let row = |member: &MemberCertificate, state: &str| {
        let (name, node) = (member.name.clone(), member.node.to_string());
        let revoked = if member.revoked { ", revoked" } else { "" };
        [name, node, format!("{state}{revoked}"), member.fingerprint.clone()]
    };
    let members = info.members.iter().map(|member| row(member, "member"));
    let removed = info.removed.iter().map(|member| row(member, "removed"));
    let table = output::table(["name", "id", "state", "certificate"], members.chain(removed));
    format!("{}\n\n{table}", summary(info))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_does_not_name_a_member() {
        let certificate = CertificateRecord {
            name: "Nodes".to_owned(),
            hosts: vec!["*.example".to_owned(), "b.example".to_owned()],
            issuer: String::new(),
            expires_ms: 0,
            fingerprint: String::new(),
        };
        let named = ["nodes", "a.example", "b.example", "b"].map(|name| has_name(&certificate, name));
        assert_eq!(named, [true, false, true, false]);
    }
}
