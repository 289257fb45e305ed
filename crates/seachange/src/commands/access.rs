//! `seachange access`: shows the caller's identity, creates the first administrator, and controls whether credentials
//! are required.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use client::wire::{AccessInfo, AccessRecovery, Code, RefusedRecord, TokenMade, TokenRequest};
use client::{Admin, HttpRequest};
use environment::Environment;

use crate::config::home;
use crate::connection::{ClusterFlags, explain};
use crate::exit::Stopped;
use crate::{output, owner, secret_file};

/// The subcommands of `access`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Show your identity, and whether the cluster requires credentials
    #[command(after_help = "Example:\n  seachange access show")]
    Show(Arguments),
    /// Create the first administrator and print its token; run this on a member's machine
    #[command(after_help = BEGIN_HELP)]
    Begin(BeginArguments),
    /// Recover from lost administrator credentials; run this on the machines of a majority of the voters
    #[command(after_help = RECOVER_HELP)]
    Recover(RecoverArguments),
    /// Require credentials; clients without them get only the roles of anonymous
    #[command(after_help = "Examples:\n  seachange access require --dry-run\n  seachange access require")]
    Require(RequireArguments),
    /// Stop requiring credentials; all clients get full access
    #[command(after_help = "Example:\n  seachange access open")]
    Open(Arguments),
}

const BEGIN_HELP: &str = "\
Example:
  seachange access begin --data ./seachange-data --write admin.token

Whoever can read the data directory of a member is taken for the cluster's owner, on that machine and as long as there is no
administrator.";

const RECOVER_HELP: &str = "\
Example:
  seachange access recover --data ./seachange-data --at 10.0.0.1:7070

Run it on each of these machines within an hour, as the user that runs the node. Then seachange access begin makes an
administrator.";

/// Flags of `access recover`.
#[derive(Debug, clap::Args)]
pub struct RecoverArguments {
    /// Data directory of the member given by --at
    #[arg(long, env = "SEACHANGE_DATA", default_value = "./seachange-data", value_name = "DIRECTORY", value_parser = home::path())]
    pub data: PathBuf,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `access show` and `access open`.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `access begin`.
#[derive(Debug, clap::Args)]
pub struct BeginArguments {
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
            Command::Show(Arguments { cluster }) => {
                let info = cluster.admin(&environment)?.access().await.map_err(explain)?;
                match cluster.json {
                    true => output::json(&info),
                    false => output::line(describe(&info)),
                }
            }
            Command::Begin(arguments) => begin(arguments, &environment).await,
            Command::Recover(arguments) => recover(arguments, &environment).await,
            Command::Require(arguments) => require(arguments, &environment).await,
            Command::Open(Arguments { cluster }) => {
                let changed = cluster
                    .admin(&environment)?
                    .require_credentials(false)
                    .await
                    .map_err(explain)?;
                match cluster.json {
                    true => output::json(&changed),
                    false => output::line(
                        "no roles are required: whoever a node lets in may do everything but change rights",
                    ),
                }
            }
        }
    }
}

fn describe(info: &AccessInfo) -> String {
    let groups = match info.groups.is_empty() {
        true => String::new(),
        false => format!(", of {}", info.groups.join(", ")),
    };
    let required = match info.required {
        true => "Credentials are required: seachange role list says who may do what.",
        false => {
            "No roles are required (seachange access require): whoever a node lets in may do everything but change rights."
        }
    };
    format!("You are {}{groups}.\n{required}", output::one_line(&info.you))
}

async fn begin(arguments: BeginArguments, environment: &Environment) -> anyhow::Result<()> {
    let BeginArguments {
        data,
        principal,
        write,
        cluster,
    } = arguments;
    secret_file::check(write.as_deref())?;
    let secret = secret_in(&data)?;
    let asked = TokenRequest {
        principal: principal.clone(),
        roles: vec!["admin".to_owned()],
        expires_at_ms: None,
    };
    let request = HttpRequest::post("/v1/tokens", serde_json::to_vec(&asked)?)
        .header("content-type", "application/json")
        .header("authorization", format!("Seachange-Owner {secret}"));
    let admin = cluster.admin(environment)?;
    let made: TokenMade = admin
        .http()
        .send(&request)
        .await
        .and_then(|answer| answer.json())
        .map_err(|error| match error.code() {
            Code::PermissionDenied => Stopped::failed(
                "there is an administrator already, who makes further ones (seachange token create NAME --role admin)",
                "If nobody has an administrator's credentials any more: seachange access recover --help",
            )
            .coded(Code::PermissionDenied.name()),
            _ => explain(error),
        })?;
    match cluster.json {
        true => output::json(&made),
        false => {
            output::progress(format!(
                "{principal} is an administrator by this token, which is shown this once. Require credentials with seachange access require."
            ));
            secret_file::put(write.as_deref(), &made.token)
        }
    }
}

fn secret_in(data: &Path) -> Result<String, Stopped> {
    let path = owner::path(data);
    let read = std::fs::read_to_string(&path).map_err(|error| {
        let what = format!("{} cannot be read: {error}", path.display());
        let remedy = "Run this on the machine of a member, as the user that runs the node, and name its data directory with --data.";
        Stopped::usage(what, remedy)
    })?;
    Ok(read.trim().to_owned())
}

async fn recover(arguments: RecoverArguments, environment: &Environment) -> anyhow::Result<()> {
    let RecoverArguments { data, cluster } = arguments;
    let secret = secret_in(&data)?;
    let recovery = cluster
        .admin(environment)?
        .recover_access(&secret)
        .await
        .map_err(explain)?;
    if cluster.json {
        return output::json(&recovery);
    }
    let AccessRecovery { said, needed, .. } = recovery;
    match recovery.recovered {
        true => output::line(
            "a majority has said it: make an administrator here with seachange access begin, and then revoke the tokens that are lost",
        ),
        false => output::line(format!(
            "{said} of the {needed} voters that are needed: run this on the machine of another one within an hour"
        )),
    }
}

async fn require(arguments: RequireArguments, environment: &Environment) -> anyhow::Result<()> {
    let RequireArguments { dry_run, cluster } = arguments;
    let admin = cluster.admin(environment)?;
    if !dry_run {
        let changed = admin.require_credentials(true).await.map_err(explain)?;
        return match cluster.json {
            true => output::json(&changed),
            false => output::line("credentials are required from now on"),
        };
    }
    let refused = refused_by_all(&admin).await?;
    let would_be: Vec<&RefusedRecord> = refused.iter().filter(|record| !record.refused).collect();
    if cluster.json {
        return output::json(&would_be);
    }
    match would_be.is_empty() {
        true => output::line("nobody who has asked since the nodes started would be refused; nothing was done"),
        false => {
            output::line(table(would_be.into_iter()))?;
            output::line("\nThese would be refused: give them credentials or roles first; nothing was done.")
        }
    }
}

/// Returns the denied requests that all members have recorded, merged and sorted by most recent.
///
/// # Errors
/// Fails if no member responds.
pub async fn refused_by_all(admin: &Admin) -> anyhow::Result<Vec<RefusedRecord>> {
    let members = admin.members().await.map_err(explain)?;
    let mut all: BTreeMap<(String, String, String, bool), RefusedRecord> = BTreeMap::new();
    for member in members.members {
        let listed = match admin.at(&member.http_address).map_err(explain)?.refused().await {
            Ok(listed) => listed,
            Err(client::Error::Unavailable(why)) => {
                output::progress(format!(
                    "{} does not answer, and whom it refused is left out: {why}",
                    member.name
                ));
                continue;
            }
            Err(error) => return Err(explain(error).into()),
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
    let heading = ["last", "times", "who", "from", "what"].map(str::to_owned).to_vec();
    let row = |record: &RefusedRecord| {
        let who = match record.principal.as_str() {
            "" => "(credentials not taken)",
            name => name,
        };
        vec![
            output::date(record.last_ms),
            output::grouped(record.count),
            output::one_line(who).into_owned(),
            record.from.clone(),
            output::one_line(&record.what).into_owned(),
        ]
    };
    let rows: Vec<_> = std::iter::once(heading).chain(refused.map(row)).collect();
    output::columns(&rows)
}
