//! `seachange access`: shows the caller's identity, creates the first administrator, and controls whether credentials
//! are required.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use client::wire::{AccessInfo, Code, RefusedRecord, TokenMade, TokenRequest};
use client::{Admin, HttpRequest};
use environment::Environment;

use crate::cli::connection::{ClusterFlags, explain};
use crate::cli::exit::CliError;
use crate::cli::{home, output, secret_file};
use crate::server::owner;

/// The subcommands of `access`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Show your identity, and whether the cluster requires credentials
    #[command(after_help = "Example:\n  seachange access show")]
    Show(ClusterFlags),
    /// Create the first administrator and print its token; run this on a member's machine
    #[command(alias = "begin", after_help = BOOTSTRAP_HELP)]
    Bootstrap(BootstrapArguments),
    /// Recover from lost administrator credentials; run this on the machines of a majority of the voters
    #[command(after_help = RECOVER_HELP)]
    Recover(RecoverArguments),
    /// Require credentials; clients without them get only the roles of anonymous
    #[command(after_help = "Examples:\n  seachange access require --dry-run\n  seachange access require")]
    Require(RequireArguments),
    /// Stop requiring credentials; all clients get full access
    #[command(after_help = "Example:\n  seachange access open")]
    Open(ClusterFlags),
}

const BOOTSTRAP_HELP: &str = "\
\
Example:
  seachange access bootstrap --data ./seachange-data --write admin.token

Until there is an administrator, any user who can read a member's data directory is treated as the cluster's owner on that
machine.";

const RECOVER_HELP: &str = "\
\
Example:
  seachange access recover --data ./seachange-data --at 10.0.0.1:7070

Run this on the machines of a majority of the voters within one hour, as the user that runs the node. Then create an administrator with
seachange access bootstrap.";

/// Flags of `access recover`.
#[derive(Debug, clap::Args)]
pub struct RecoverArguments {
    /// Data directory of the member given by --at
    #[arg(long, env = "SEACHANGE_DATA", default_value = "./seachange-data", value_name = "DIRECTORY", value_parser = home::path())]
    pub data: PathBuf,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `access bootstrap`.
#[derive(Debug, clap::Args)]
pub struct BootstrapArguments {
    /// Data directory of the member given by --at
    #[arg(long, env = "SEACHANGE_DATA", default_value = "./seachange-data", value_name = "DIRECTORY", value_parser = home::path())]
    pub data: PathBuf,
    /// Name of the administrator
    #[arg(long, default_value = "admin")]
    pub principal: String,
    /// Write the token to a new file that only you can read [default: standard output]
    #[arg(long, value_name = "FILE", value_parser = home::path(), conflicts_with = "json")]
    pub write: Option<PathBuf>,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `access require`.
#[derive(Debug, clap::Args)]
pub struct RequireArguments {
    /// List the clients that would be rejected, without changing anything
    #[arg(long)]
    pub dry_run: bool,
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
            Command::Show(cluster) => {
                let info = cluster.admin(&environment)?.access().await?;
                cluster.print(&info, describe(&info))
            }
            Command::Bootstrap(arguments) => bootstrap(arguments, &environment).await,
            Command::Recover(arguments) => recover(arguments, &environment).await,
            Command::Require(arguments) => require(arguments, &environment).await,
            Command::Open(cluster) => {
                let changed = cluster.admin(&environment)?.require_credentials(false).await?;
                let text = "no roles are required: any client that a node admits may do everything except change \
                             permissions";
                cluster.print(&changed, text)
            }
        }
    }
}

fn describe(info: &AccessInfo) -> String {
    let groups = if info.groups.is_empty() {
        String::new()
    } else {
        format!(", a member of {}", info.groups.join(", "))
    };
    let required = if info.required {
        "Credentials are required: seachange role list shows the permissions."
    } else {
        "No roles are required (seachange access require): any client that a node admits may do everything \
                 except change permissions."
    };
    format!("You are {}{groups}.\n{required}", output::one_line(&info.you))
}

async fn bootstrap(arguments: BootstrapArguments, environment: &Environment) -> anyhow::Result<()> {
    let BootstrapArguments {
        data,
        principal,
        write,
        cluster,
    } = arguments;
    secret_file::check(write.as_deref())?;
    let secret = read_owner_secret(&data)?;
    let body = TokenRequest {
        principal: principal.clone(),
        roles: vec!["admin".to_owned()],
        expires_at_ms: None,
    };
    let request = HttpRequest::post("/v1/tokens", serde_json::to_vec(&body)?)
        .header("content-type", "application/json")
        .header("authorization", format!("Seachange-Owner {secret}"));
    let admin = cluster.admin(environment)?;
    let created: TokenMade = admin
        .http()
        .send(&request)
        .await
        .and_then(|response| response.json())
        .map_err(|error| match error.code() {
            Code::PermissionDenied => CliError::failed(
                "an administrator already exists, and can create more (seachange token create NAME --role admin)",
                "If all administrator credentials are lost, see seachange access recover --help",
            )
            .with_code(Code::PermissionDenied.name()),
            _ => explain(error),
        })?;
    if cluster.json {
        output::json(&created)
    } else {
        output::progress(format!(
            "This token makes {principal} an administrator, and is shown only once. Require credentials with \
                     seachange access require."
        ));
        secret_file::put(write.as_deref(), &created.token)
    }
}

fn read_owner_secret(data: &Path) -> Result<String, CliError> {
    let path = owner::path(data);
    let read = std::fs::read_to_string(&path).map_err(|error| {
        let what = format!("cannot read {}: {error}", path.display());
        let remedy = "Run this on a member's machine, as the user that runs the node, and specify its data directory with \
             --data.";
        CliError::usage(what, remedy)
    })?;
    Ok(read.trim().to_owned())
}

async fn recover(arguments: RecoverArguments, environment: &Environment) -> anyhow::Result<()> {
    let RecoverArguments { data, cluster } = arguments;
    let secret = read_owner_secret(&data)?;
    let recovery = cluster.admin(environment)?.recover_access(&secret).await?;
    if cluster.json {
        return output::json(&recovery);
    }
    let (confirmed, needed) = (recovery.said, recovery.needed);
    if recovery.recovered {
        output::line(
            "a majority of the voters has confirmed the recovery: create an administrator here with seachange \
                 access bootstrap, and then revoke the lost tokens",
        )
    } else {
        output::line(format!(
            "{confirmed} of the {needed} required voters have confirmed: run this on another voter's machine within \
                 an hour"
        ))
    }
}

async fn require(arguments: RequireArguments, environment: &Environment) -> anyhow::Result<()> {
    let RequireArguments { dry_run, cluster } = arguments;
    let admin = cluster.admin(environment)?;
    if !dry_run {
        let changed = admin.require_credentials(true).await?;
        return cluster.print(&changed, "credentials are required from now on");
    }
    let refused = collect_denied_requests(&admin).await?;
    let would_be: Vec<&RefusedRecord> = refused.iter().filter(|record| !record.refused).collect();
    if cluster.json {
        return output::json(&would_be);
    }
    if would_be.is_empty() {
        output::line("no client seen since the nodes started would be rejected; nothing was done")
    } else {
        output::line(table(would_be.into_iter()))?;
        output::line("\nThese clients would be rejected: give them credentials or roles first; nothing was done.")
    }
}

/// Returns the denied requests that all members have recorded, merged and sorted by most recent.
///
/// # Errors
/// Fails if no member responds.
pub async fn collect_denied_requests(admin: &Admin) -> anyhow::Result<Vec<RefusedRecord>> {
    let members = admin.members().await?;
    let mut all: BTreeMap<(String, String, String, bool), RefusedRecord> = BTreeMap::new();
    for member in members.members {
        let listed = match admin.at(&member.http_address)?.rejected_clients().await {
            Ok(listed) => listed,
            Err(client::Error::Unavailable(reason)) => {
                output::progress(format!(
                    "{} is not responding, so the requests that it rejected are omitted: {reason}",
                    member.name
                ));
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        for record in listed.refused {
            let key = (
                record.principal.clone(),
                record.from.clone(),
                record.what.clone(),
                record.refused,
            );
            let known = all.entry(key).or_insert_with(|| RefusedRecord {
                count: 0,
                last_ms: 0,
                ..record.clone()
            });
            known.count += record.count;
            known.last_ms = known.last_ms.max(record.last_ms);
        }
    }
    let mut all: Vec<RefusedRecord> = all.into_values().collect();
    all.sort_by_key(|record| std::cmp::Reverse(record.last_ms));
    Ok(all)
}

/// Formats the records as a human-readable table.
pub fn table<'a>(refused: impl Iterator<Item = &'a RefusedRecord>) -> String {
    let row = |record: &RefusedRecord| {
        let who = match record.principal.as_str() {
            "" => "(invalid credentials)",
            name => name,
        };
        [
            output::date(record.last_ms),
            output::grouped(record.count),
            who.to_owned(),
            record.from.clone(),
            record.what.clone(),
        ]
    };
    output::table(["last", "times", "who", "from", "what"], refused.map(row))
}
