//! `seachange token`: manages the tokens that clients authenticate with.

use std::path::PathBuf;

use client::wire::{TokenRecord, TokenRequest};
use environment::Environment;

use super::revocation::report_clusters;
use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::{home, output, quantity, secret_file};

/// Commands of `token`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Create a token and print it; it cannot be shown again
    #[command(after_help = CREATE_HELP)]
    Create(CreateArguments),
    /// List the tokens that the cluster accepts
    #[command(after_help = "Example:\n  seachange token list")]
    List(ClusterFlags),
    /// Revoke a token on all nodes
    #[command(after_help = "Example:\n  seachange token revoke 0123456789abcdef")]
    Revoke {
        /// Token id, as shown by `token list`
        id: String,
        #[command(flatten)]
        cluster: ClusterFlags,
    },
}

const CREATE_HELP: &str = "\
Examples:
  seachange token create payments --role client --expires 90d --write payments.token
  seachange token create prometheus --role reader";

/// Flags of `token create`.
#[derive(Debug, clap::Args)]
pub struct CreateArguments {
    /// Principal (a program or a person) that the token authenticates [default: the name of the role]
    #[arg(required_unless_present = "roles")]
    pub principal: Option<String>,
    /// Role to assign to the principal; may be repeated
    #[arg(long = "role", value_name = "ROLE")]
    pub roles: Vec<String>,
    /// Lifetime of the token [default: until it is revoked]
    #[arg(long, value_parser = quantity::seconds, value_name = "TIME")]
    pub expires: Option<u64>,
    /// Write the token to this new file, readable only by you [default: standard output]
    #[arg(long, value_name = "FILE", value_parser = home::path(), conflicts_with = "json")]
    pub write: Option<PathBuf>,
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
            Command::Create(arguments) => create(arguments, &environment).await,
            Command::List(cluster) => {
                let list = cluster.admin(&environment)?.tokens().await?;
                cluster.print(&list, describe(&list.tokens, environment.clock.wall_ms()))
            }
            Command::Revoke { id, cluster } => {
                let admin = cluster.admin(&environment)?;
                let revoked = admin.revoke_token_with_outcome(&id).await?;
                let place = report_clusters(&admin, &revoked.clusters, "accept the token").await;
                cluster.print(&revoked, format!("revoked token {id}{place}"))
            }
        }
    }
}

async fn create(arguments: CreateArguments, environment: &Environment) -> anyhow::Result<()> {
    let (roles, expires) = (arguments.roles, arguments.expires);
    let (write, cluster) = (arguments.write, arguments.cluster);
    secret_file::check(write.as_deref())?;
    let principal = arguments.principal.or_else(|| roles.first().cloned());
    let now_ms = environment.clock.wall_ms();
    let expires_at_ms = expires.map(|seconds| now_ms.saturating_add(seconds.saturating_mul(1000)));
    if expires == Some(0) {
        let what = "--expires must be greater than zero";
        let remedy = "Omit --expires, or specify a longer lifetime.";
        return Err(CliError::usage(what, remedy).into());
    }
    let request = TokenRequest {
        principal: principal.unwrap_or_default(),
        roles,
        expires_at_ms,
    };
    let created = cluster.admin(environment)?.create_token(&request).await?;
    if cluster.json {
        output::json(&created)
    } else {
        secret_file::put(write.as_deref(), &created.token)
    }
}

fn describe(tokens: &[TokenRecord], now_ms: u64) -> String {
    let row = |token: &TokenRecord| {
        let expires = match token.expires_at_ms {
            None => "never".to_owned(),
            Some(expires) if expires <= now_ms => format!("EXPIRED on {}", output::date(expires)),
            Some(expires) => output::date(expires),
        };
        let created = output::date(token.made_ms);
        [token.id.clone(), token.principal.clone(), created, expires]
    };
    output::table(["id", "principal", "created", "expires"], tokens.iter().map(row))
}
