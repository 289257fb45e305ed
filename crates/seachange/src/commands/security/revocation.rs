//! `seachange tls revoke`, `tls revoked` and `tls reinstate`: manage the revocation of individual certificates.

use std::path::PathBuf;

use client::Admin;
use client::wire::{ClusterOutcome, RevocationRecord, RevocationRequest, ServedBy};
use environment::Environment;

use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::{home, output};

/// The commands of `tls` that concern a single certificate.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Revoke the certificate of a client or a removed member on all nodes
    #[command(after_help = REVOKE_HELP)]
    Revoke(RevokeArguments),
    /// List the revoked certificates
    #[command(after_help = "Example:\n  seachange tls revoked")]
    Revoked(ClusterFlags),
    /// Undo the revocation of a certificate
    #[command(after_help = REINSTATE_HELP)]
    Reinstate {
        /// SHA-256 fingerprint of the certificate, as shown by `tls revoked`
        fingerprint: String,
        #[command(flatten)]
        cluster: ClusterFlags,
    },
}

const REVOKE_HELP: &str = "\
Examples:
  seachange tls revoke certs/ada.crt --reason 'laptop stolen'
  seachange tls revoke --member c

Nodes then reject every certificate with the same key, also on open connections. Requires level 3.";

const REINSTATE_HELP: &str = "\
Example:
  seachange tls reinstate 6b86b273ff34fce19d6b804eff5a3f5747ada4eaa22f1d49c01e52ddb7875b4b";

/// Flags of `tls revoke`.
#[derive(Debug, clap::Args)]
pub struct RevokeArguments {
    /// File that contains the certificate
    #[arg(value_parser = home::path(), required_unless_present = "member", conflicts_with = "member")]
    pub file: Option<PathBuf>,
    /// Revoke the last certificate of this removed member, given by name or id
    #[arg(long, value_name = "MEMBER")]
    pub member: Option<String>,
    /// Reason, which is stored with the revocation and in the audit log
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl Command {
    /// Runs the command.
    ///
    /// # Errors
    /// The file has no certificate, or the cluster rejected the request or did not respond.
    pub async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        match self {
            Command::Revoke(arguments) => revoke(arguments, environment).await,
            Command::Revoked(cluster) => {
                let list = cluster.admin(environment)?.here().revoked_certificates().await?;
                cluster.print(&list, describe(&list.revocations))
            }
            Command::Reinstate { fingerprint, cluster } => {
                let admin = cluster.admin(environment)?;
                let changed = admin.reinstate_certificate_with_outcome(&fingerprint).await?;
                let place = report_clusters(&admin, &changed.clusters, "reject the certificate").await;
                cluster.print(&changed, format!("reinstated certificate {fingerprint}{place}"))
            }
        }
    }
}

async fn revoke(arguments: RevokeArguments, environment: &Environment) -> anyhow::Result<()> {
    let request = match &arguments.file {
        Some(file) => {
            let pem = credentials::first_certificate_as_pem(file);
            let remedy = "Specify a certificate in PEM or DER format.";
            RevocationRequest::of_certificate(pem.map_err(|error| CliError::usage(error.to_string(), remedy))?)
        }
        None => RevocationRequest::of_removed_member(arguments.member.unwrap_or_default()),
    };
    let (request, cluster) = (
        request.with_reason(arguments.reason.unwrap_or_default()),
        arguments.cluster,
    );
    let admin = cluster.admin(environment)?;
    let revoked = admin.revoke_certificate(&request).await?;
    let place = report_clusters(&admin, &revoked.clusters, "accept the certificate").await;
    let name = output::one_line(&revoked.name);
    cluster.print(
        &revoked,
        format!("revoked certificate {} of {name}{place}", revoked.fingerprint),
    )
}

/// Warns about each cluster that has not confirmed a change, and that may therefore still do what `consequence` says.
/// If several clusters are involved, returns a phrase that names those that have confirmed it.
pub(super) async fn report_clusters(admin: &Admin, clusters: &[ClusterOutcome], consequence: &str) -> String {
    let warn = |cluster: &str, addresses: &[String], reason: &str| {
        let at = addresses.join(",");
        output::progress(output::one_line(&format!(
            "warning: cluster {cluster} may still {consequence}: {reason}. Repeat the command with `--here --at {at}` \
             as an administrator of that cluster."
        )));
    };
    if clusters.is_empty() {
        // An earlier release changes one cluster, and does not say which. Release 0.2.0 lacks the list of peers.
        let reason = "the release that handled the request changes only one cluster";
        let successor = admin
            .handover()
            .await
            .ok()
            .filter(|it| it.served_by == ServedBy::Another);
        if let Some(handover) = successor {
            warn(&handover.cluster, &admin.http().options().addresses, reason);
        }
        for peer in admin.peer_clusters().await.unwrap_or_default().peers {
            warn(&peer.cluster, &peer.addresses, reason);
        }
    }
    let mut confirmed = Vec::new();
    for outcome in clusters {
        if outcome.applied {
            confirmed.push(format!("cluster {}", outcome.cluster));
        } else {
            warn(&outcome.cluster, &outcome.addresses, &outcome.reason);
        }
    }
    if clusters.len() > 1 && !confirmed.is_empty() {
        format!(" in {}", confirmed.join(" and "))
    } else {
        String::new()
    }
}

fn describe(revocations: &[RevocationRecord]) -> String {
    if revocations.is_empty() {
        return "no certificates are revoked".to_owned();
    }
    let row = |record: &RevocationRecord| {
        [
            record.name.clone(),
            output::date(record.revoked_ms),
            output::date(record.expires_ms),
            record.fingerprint.clone(),
            record.reason.clone(),
        ]
    };
    let heading = ["name", "revoked", "expires", "SHA-256", "reason"];
    output::table(heading, revocations.iter().map(row))
}
