//! `seachange context`: saves cluster addresses and credentials under names.

use std::path::PathBuf;

use crate::cli::connection::address;
use crate::cli::contexts::{AT, Context, Contexts};
use crate::cli::credentials::Credentials;
use crate::cli::exit::CliError;
use crate::cli::output;

/// The subcommands of `context`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Save a cluster's addresses, and the credentials given on the command line, under a name
    #[command(after_help = ADD_HELP)]
    Add {
        /// Name of the context
        name: String,
        /// HTTP addresses of nodes; any one of them is enough to reach the cluster
        #[arg(long, required = true, value_name = "HOST:PORT[,…]", value_delimiter = ',', value_parser = address)]
        at: Vec<String>,
    },
    /// Select the context that commands use by default
    #[command(after_help = "Examples:\n  seachange context use production\n  seachange context use")]
    Use {
        /// Name of the context; omit it to stop using a context
        name: Option<String>,
    },
    /// List the contexts; the current one is marked with a star
    #[command(after_help = "Example:\n  seachange context list")]
    List {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Delete a context
    #[command(after_help = "Example:\n  seachange context remove production")]
    Remove {
        /// Name of the context
        name: String,
    },
}

const ADD_HELP: &str = "\
\
Example:
  seachange context add production --at 10.0.0.1:7070 --ca certs/ca.crt --token-file admin.token

Contexts are stored in ~/.config/seachange/contexts.toml, with the paths of the credential files, not their contents.
--context NAME or SEACHANGE_CONTEXT selects one for a single command, and overrides other environment variables. A command with --at uses no context.";

impl Command {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Fails if the contexts file cannot be read or written, or if the named context does not exist.
    pub fn run(self, credentials: &Credentials) -> anyhow::Result<()> {
        let mut all = Contexts::load()?;
        match self {
            Command::Add { name, at } => {
                if !machine::manifest::is_name(&name) {
                    let what = format!("{name:?} is not a valid context name");
                    return Err(CliError::usage(what, "Use a-z 0-9 - _, starting with a letter.").into());
                }
                let absolute = |path: &Option<PathBuf>| path.as_ref().map(std::path::absolute).transpose();
                let context = Context {
                    at,
                    ca: absolute(&credentials.authorities)?,
                    certificate: absolute(&credentials.certificate)?,
                    certificate_key: absolute(&credentials.private_key)?,
                    token_file: absolute(&credentials.token_file)?,
                };
                all.contexts.insert(name.clone(), context);
                all.save()?;
                output::line(format!(
                    "saved context {name}; make it the default with seachange context use {name}"
                ))
            }
            Command::Use { name } => {
                name.as_deref().map(|name| all.named(name)).transpose()?;
                all.current = name;
                all.save()?;
                match &all.current {
                    Some(name) => {
                        if std::env::var_os(AT).is_some_and(|at| !at.is_empty()) {
                            output::progress(format!("{AT} is set and overrides the context: unset it"));
                        }
                        output::line(format!(
                            "commands now use context {name}, unless they specify another cluster"
                        ))
                    }
                    None => output::line("no context is selected"),
                }
            }
            Command::List { json } => output::json_or_line(json, &all, table(&all)),
            Command::Remove { name } => {
                all.named(&name)?;
                all.contexts.remove(&name);
                all.current = all.current.filter(|current| *current != name);
                all.save()?;
                output::line(format!("removed context {name}; its credential files were not deleted"))
            }
        }
    }
}

fn table(all: &Contexts) -> String {
    if all.contexts.is_empty() {
        return "there are no contexts: seachange context add creates one".to_owned();
    }
    let rows = all.contexts.iter().map(|(name, context)| {
        let star = if all.current.as_ref() == Some(name) { "*" } else { "" };
        let shown = [&context.certificate, &context.token_file].into_iter().flatten();
        let shown: Vec<String> = shown.map(|path| path.display().to_string()).collect();
        [star.to_owned(), name.clone(), context.at.join(","), shown.join(" ")]
    });
    output::table(["", "name", "at", "credentials"], rows)
}
