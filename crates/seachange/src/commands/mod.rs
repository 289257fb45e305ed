//! The CLI's subcommands, one per file.

pub mod apps;
pub mod backup;
pub mod bench;
pub mod calls;
pub mod cluster;
pub mod completions;
pub mod context;
pub mod data;
pub mod demo;
pub mod documents;
mod gateway;
mod help;
mod history;
pub mod kafka;
mod man_pages;
pub mod members;
pub mod migration;
mod project;
mod repair;
pub mod security;
pub mod serve;
pub mod standby;
pub mod storage;
pub mod streams;
pub mod tables;

use std::ffi::OsString;

use clap::builder::Resettable;
use clap::{ColorChoice, FromArgMatches, ValueEnum};
use environment::Environment;

use crate::cli::connection::explained;
use crate::cli::contexts::{self, Context};
use crate::cli::credentials::Credentials;
use crate::cli::exit::{CliError, Exit};
use crate::cli::output;
use crate::cli::style::ColorWhen;
use apps::change;
use backup::{restore, resume};
use cluster::{doctor, level, settings, status};
use data::{query, send};
use kafka::{group, topic};
use members::{recover, roll};
use security::{access, admission, audit, cert, role, tls, token};
use storage::{entry, rebuild, replay, verify};
use streams::{consumer, stream, tail};
use tables::{get, scan, watch};

/// Seachange runs deterministic applications on a replicated log, and upgrades them without downtime
#[derive(Debug, clap::Parser)]
#[command(name = "seachange", version, after_help = AFTER_HELP, max_term_width = 110)]
pub struct Arguments {
    /// The subcommand to run.
    #[command(subcommand)]
    pub command: Command,
    #[command(flatten)]
    pub credentials: Credentials,
    /// Use a cluster that was saved with `context add` [default: the one selected with `context use`]
    #[arg(
        long,
        env = "SEACHANGE_CONTEXT",
        global = true,
        value_name = "NAME",
        hide_short_help = true
    )]
    pub context: Option<String>,
    /// When to use colored output; NO_COLOR is also respected
    #[arg(long, global = true, value_enum, default_value_t, value_name = "WHEN", help_heading = None)]
    pub color: ColorWhen,
}

const AFTER_HELP: &str = "\
Example:
  seachange demo --seconds 10

Run `seachange COMMAND --help` for the flags of a command.

Exit codes:
  0  success
  1  the request was rejected or failed
  2  invalid command line
  3  no node could be reached
  4  outcome unknown: the operation may have been applied
  5  a dry run has warnings
  6  an installation or upgrade was rejected, or would be

With --json, an error is one JSON object on standard error, with code, exit, detail and, if there is one, remedy.";

/// The top-level subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Run a node: standalone by default, or as a member of a cluster with --join
    Serve(Box<serve::Arguments>),
    /// Run a demo: three nodes, with an upgrade and a leader failure under load
    Demo(demo::Arguments),
    /// Benchmark a cluster
    #[command(subcommand, after_help = "Example:\n  seachange bench write --seconds 5")]
    Bench(bench::Command),
    /// Show the status and health of the cluster
    Status(status::Arguments),
    /// Find slow nodes, and whether the cause is the disk, the application or the network
    Doctor(doctor::Arguments),
    /// Send commands to an application
    Send(send::Arguments),
    /// Read one document
    Get(get::Arguments),
    /// Read documents in key order
    Scan(scan::Arguments),
    /// Run a query of an application
    Query(query::Arguments),
    /// Follow a table: print its rows, and then every change
    Watch(watch::Arguments),
    /// Manage collections, and read, write, import and export their documents
    #[command(subcommand, after_help = "Example:\n  seachange collection list")]
    Collection(documents::Command),
    /// Read the events of a stream, or the records of a topic's partition
    Tail(tail::Arguments),
    /// Back up a running cluster as of one log index, or inspect a backup
    Backup(backup::Arguments),
    /// Create the first node of a new cluster from a backup
    Restore(restore::Arguments),
    /// Resume a cluster that was restored from a continuous backup
    Resume(resume::Arguments),
    /// Recover a cluster from a surviving member after a permanent loss of quorum
    #[command(
        subcommand,
        after_help = "Example:\n  seachange recover collect --data ./a > a.json\n  seachange recover plan a.json \
                      --destroyed b --destroyed c > plan.json\n  seachange recover apply plan.json --data ./a"
    )]
    Recover(recover::Command),
    /// Check the integrity of all data on a node's disk
    Verify(verify::Arguments),
    /// Make a stopped node rebuild its data from the other members at its next start
    Rebuild(rebuild::Arguments),
    /// Replay a node's log to verify its digests, inspect past state, or test another version
    Replay(replay::Arguments),
    /// List an application's past commands, with their payloads, replies and changed rows
    Log(history::Arguments),
    /// Correct the rows that a bad release has left
    #[command(
        subcommand,
        after_help = "Example:\n  seachange repair plan ledger --release 2 --use ./ledger-fixed --out plan.json"
    )]
    Repair(repair::Command),
    /// Show and trim streams
    #[command(subcommand, after_help = "Example:\n  seachange stream list")]
    Stream(stream::Command),
    /// Create, list, change and delete Kafka topics
    #[command(subcommand, after_help = "Example:\n  seachange topic list")]
    Topic(topic::Command),
    /// Show, reset and delete Kafka consumer groups
    #[command(subcommand, after_help = "Example:\n  seachange group list")]
    Group(group::Command),
    /// Show the named consumers of streams, and change their offsets
    #[command(subcommand, after_help = "Example:\n  seachange consumer list")]
    Consumer(consumer::Command),
    /// Create, install, upgrade and show applications
    #[command(subcommand, after_help = "Example:\n  seachange app list")]
    App(apps::Command),
    /// Show and control cluster changes, such as upgrades
    #[command(subcommand, after_help = "Example:\n  seachange change list")]
    Change(change::Command),
    /// Show how the cluster differs from a project file
    Diff(project::DiffArguments),
    /// Make the cluster match a project file
    Apply(project::ApplyArguments),
    /// Show, retry, cancel and pause the calls from applications to other systems
    #[command(subcommand, after_help = "Example:\n  seachange call list")]
    Call(calls::Command),
    /// List and skip log entries that crash the server
    #[command(subcommand, after_help = "Example:\n  seachange entry skipped")]
    Entry(entry::Command),
    /// Show, raise and hold the cluster's feature level
    #[command(subcommand, after_help = "Example:\n  seachange level show")]
    Level(level::Command),
    /// Add, remove and replace members, and transfer leadership
    #[command(subcommand, after_help = "Example:\n  seachange members list")]
    Members(members::Command),
    /// Show the standbys, switch over to them, or promote them after a disaster
    #[command(subcommand, after_help = "Example:\n  seachange standby switch --zone west")]
    Standby(standby::Command),
    /// Migrate data from a running cluster
    #[command(subcommand, after_help = "Example:\n  seachange migrate show")]
    Migrate(migration::Command),
    /// Create and inspect certificates for nodes and clients
    #[command(subcommand, after_help = "Example:\n  seachange cert create-ca")]
    Cert(cert::Command),
    /// Require TLS and rotate the certificate authority without downtime
    #[command(subcommand, after_help = "Example:\n  seachange tls show")]
    Tls(tls::Command),
    /// Restrict joining to admitted node names
    #[command(subcommand, after_help = "Example:\n  seachange admission show")]
    Admission(admission::Command),
    /// Show your identity, create the first administrator, and require credentials
    #[command(subcommand, after_help = "Example:\n  seachange access show")]
    Access(access::Command),
    /// Manage roles and their permissions
    #[command(subcommand, after_help = "Example:\n  seachange role list")]
    Role(role::Command),
    /// Create, list and revoke authentication tokens
    #[command(subcommand, after_help = "Example:\n  seachange token list")]
    Token(token::Command),
    /// Save cluster addresses and credentials as named contexts
    #[command(subcommand, after_help = "Example:\n  seachange context list")]
    Context(context::Command),
    /// Show the audit log of requests and their outcomes
    Audit(audit::Arguments),
    /// Run a proxy that gives clients one stable address during a cluster migration
    Gateway(gateway::Arguments),
    /// List and change cluster-wide settings
    #[command(subcommand, after_help = "Example:\n  seachange settings list")]
    Settings(settings::Command),
    /// Restart the nodes one at a time without downtime, to apply a new binary or new settings
    Roll(roll::Arguments),
    /// Generate shell completions
    Completions(completions::Arguments),
    /// Generate manual pages
    ManPages(man_pages::Arguments),
}

impl Arguments {
    /// Runs the selected subcommand on `runtime`, in the real environment.
    ///
    /// An async function is compiled in the crate that polls it. If the binary polled [`Arguments::run`], it would
    /// compile every subcommand, and repeat the generic code that this library already has.
    ///
    /// # Errors
    /// See [`Arguments::run`].
    #[doc(hidden)]
    #[inline(never)]
    pub fn run_on(self, runtime: &tokio::runtime::Runtime) -> anyhow::Result<()> {
        runtime.block_on(async { self.run(environment::real::environment()).await })
    }

    /// Runs the selected subcommand.
    ///
    /// # Errors
    /// Returns the subcommand's error; see [`crate::cli::exit`].
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        if self.command.writes_user_data() {
            environment::real::write_privately();
        }
        let environment = match &self.command {
            // These commands set up their own credentials, or make no connections.
            Command::Serve(_)
            | Command::Gateway(_)
            | Command::Demo(_)
            | Command::Bench(_)
            | Command::Migrate(_)
            | Command::Cert(_)
            | Command::Context(_) => environment,
            _ => self.credentials.apply_to(environment)?,
        };
        let result = match self.command {
            Command::Serve(arguments) => arguments.run(environment).await,
            Command::Demo(arguments) => arguments.run(environment).await,
            Command::Bench(command) => command.run(&self.credentials, environment).await,
            Command::Status(arguments) => arguments.run(environment).await,
            Command::Doctor(arguments) => arguments.run(environment).await,
            Command::Send(arguments) => arguments.run(environment).await,
            Command::Get(arguments) => arguments.run(environment).await,
            Command::Scan(arguments) => arguments.run(environment).await,
            Command::Query(arguments) => arguments.run(environment).await,
            Command::Watch(arguments) => arguments.run(environment).await,
            Command::Collection(command) => command.run(environment).await,
            Command::Tail(arguments) => arguments.run(environment).await,
            Command::Backup(arguments) => arguments.run(environment).await,
            Command::Restore(arguments) => arguments.run(environment).await,
            Command::Resume(arguments) => arguments.run(environment).await,
            Command::Recover(command) => command.run(environment).await,
            Command::Verify(arguments) => arguments.run(environment).await,
            Command::Rebuild(arguments) => arguments.run(environment).await,
            Command::Replay(arguments) => arguments.run(environment).await,
            Command::Log(arguments) => arguments.run(environment).await,
            Command::Repair(command) => command.run(environment).await,
            Command::Stream(command) => command.run(environment).await,
            Command::Consumer(command) => command.run(environment).await,
            Command::App(command) => command.run(environment).await,
            Command::Change(command) => command.run(environment).await,
            Command::Diff(arguments) => arguments.run(environment).await,
            Command::Apply(arguments) => arguments.run(environment).await,
            Command::Call(command) => command.run(environment).await,
            Command::Entry(command) => command.run(environment).await,
            Command::Level(command) => command.run(environment).await,
            Command::Members(command) => command.run(environment).await,
            Command::Standby(command) => command.run(environment).await,
            Command::Migrate(command) => command.run(&self.credentials, environment).await,
            Command::Cert(command) => command.run(&environment),
            Command::Context(command) => command.run(&self.credentials),
            Command::Tls(command) => command.run(environment).await,
            Command::Admission(command) => command.run(environment).await,
            Command::Access(command) => command.run(environment).await,
            Command::Role(command) => command.run(environment).await,
            Command::Topic(command) => command.run(environment).await,
            Command::Group(command) => command.run(environment).await,
            Command::Token(command) => command.run(environment).await,
            Command::Audit(arguments) => arguments.run(environment).await,
            Command::Gateway(arguments) => arguments.run(&self.credentials, environment).await,
            Command::Settings(command) => command.run(environment).await,
            Command::Roll(arguments) => arguments.run(environment).await,
            Command::Completions(arguments) => arguments.run(),
            Command::ManPages(arguments) => arguments.run(),
        };
        result.map_err(explained)
    }
}

/// The output options. They are read before the command line is parsed, so that they also apply to parse errors.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct OutputOptions {
    /// Whether `--json` appears in the arguments.
    pub json: bool,
    /// The value of `--color`.
    pub color: ColorWhen,
}

impl OutputOptions {
    /// Scans the raw arguments, of which the first is the program name.
    #[must_use]
    pub fn from_args(words: &[OsString]) -> OutputOptions {
        let mut options = OutputOptions::default();
        let mut words = words.iter().skip(1).map(|word| word.to_string_lossy());
        while let Some(word) = words.next() {
            match word.as_ref() {
                "--" => break,
                "--json" => options.json = true,
                "--color" => options.color = color(words.next().as_deref().unwrap_or_default()),
                word => {
                    if let Some(when) = word.strip_prefix("--color=") {
                        options.color = color(when);
                    }
                }
            }
        }
        options
    }
}

/// Parses a `--color` value. An invalid value gives the default here, and the real parser rejects it later.
fn color(word: &str) -> ColorWhen {
    ColorWhen::from_str(word, false).unwrap_or_default()
}

/// Parses the raw arguments, of which the first is the program name. Prints any help text or parse error.
///
/// # Errors
/// Returns the exit status if there is no command to run.
pub fn parse(words: &[OsString], options: OutputOptions) -> Result<Arguments, Exit> {
    let (arguments, requires_tls) = parse_in_context(words, options)?;
    if requires_tls && arguments.credentials.authorities.is_none() {
        let cli_error = CliError::usage(
            "an address begins with https://, but no trusted certificate authority is specified; nothing was sent",
            "Specify its certificate with --ca. For a public certificate authority, use the system's bundle, such as \
             /etc/ssl/certs/ca-certificates.crt.",
        );
        output::error(&cli_error.into(), options.json);
        return Err(Exit::Usage);
    }
    Ok(arguments)
}

/// Returns whether the address of a node that this process connects to begins with `https://`.
fn uses_https(matches: &clap::ArgMatches) -> bool {
    let Some((command, matches)) = matches.subcommand() else {
        return false;
    };
    // In other commands, `--from` names a file or a cluster that the nodes connect to.
    let flags: &[&str] = if command == "replay" { &["from"] } else { &["at", "to"] };
    let provided = flags.iter().filter_map(|flag| matches.try_get_raw(flag).ok()?);
    provided
        .flatten()
        .any(|address| address.as_encoded_bytes().trim_ascii().starts_with(b"https://"))
        || uses_https(matches)
}

/// Returns the parsed arguments, and whether they [use an https address](uses_https).
fn parse_in_context(words: &[OsString], options: OutputOptions) -> Result<(Arguments, bool), Exit> {
    let choice = match options.color {
        ColorWhen::Auto => ColorChoice::Auto,
        ColorWhen::Always => ColorChoice::Always,
        ColorWhen::Never => ColorChoice::Never,
    };
    let command = without_empty_variables(help::command().color(choice));
    let try_parse = |command: clap::Command| -> Result<(Arguments, bool), clap::Error> {
        let matches = command.try_get_matches_from(words)?;
        let mut arguments = Arguments::from_arg_matches(&matches)?;
        let has_flag = |flag| contexts::value_of(words, flag).is_some();
        if has_flag("--certificate") && !has_flag("--token-file") {
            // A token takes precedence over a certificate, so ignore a token that comes only from an environment
            // variable.
            arguments.credentials.token_file = None;
            arguments.credentials.without_variable = true;
        }
        Ok((arguments, uses_https(&matches)))
    };
    let error = match try_parse(command.clone()) {
        Ok((arguments, https)) if arguments.command.uses_context() => {
            let chosen = contexts::chosen(words).map_err(|cli_error| {
                let exit = cli_error.exit;
                output::error(&cli_error.into(), options.json);
                exit
            })?;
            let is_named = contexts::value_of(words, "--context").is_some();
            let Some(context) = chosen.filter(|context| is_named || !arguments.command.targets_other_cluster(context))
            else {
                return Ok((arguments, https));
            };
            match try_parse(apply_context(command, &context)) {
                Ok((mut arguments, https)) => {
                    context.fill(&mut arguments.credentials);
                    return Ok((arguments, https));
                }
                Err(error) => error,
            }
        }
        Ok(parsed) => return Ok(parsed),
        Err(error) => error,
    };
    if !error.use_stderr() {
        // This is the help or the version. Ignore write errors, because the reader may close the pipe early.
        let _ = error.print();
        return Err(Exit::Done);
    }
    if options.json {
        let text = error.render().to_string();
        let text = text.strip_prefix("error: ").unwrap_or(&text).trim_end().to_owned();
        output::error(&CliError::usage(text, "").into(), true);
    } else {
        let _ = error.print();
    }
    Err(Exit::Usage)
}

impl Command {
    /// Returns whether the command's files must be private. Application sources keep the default permissions.
    fn writes_user_data(&self) -> bool {
        !matches!(self, Command::App(_) | Command::Completions(_) | Command::ManPages(_))
    }

    /// Returns whether the command connects to an address that `context` does not list. Such an address must not
    /// receive the context's credentials.
    fn targets_other_cluster(&self, context: &Context) -> bool {
        matches!(self, Command::Replay(replay) if replay.from.as_ref().is_some_and(|from| !context.at.contains(from)))
    }

    /// Returns whether the command takes its default addresses and credentials from the selected context.
    fn uses_context(&self) -> bool {
        !matches!(
            self,
            Command::Serve(_)
                | Command::Gateway(_)
                | Command::Demo(_)
                | Command::Bench(_)
                | Command::Cert(_)
                | Command::Context(_)
                | Command::Restore(_)
                | Command::Recover(_)
                | Command::Completions(_)
                | Command::ManPages(_)
        )
    }
}

/// Makes a context's addresses the default for `--at`, and ignores the environment variables that may refer to another
/// cluster.
fn apply_context(command: clap::Command, context: &Context) -> clap::Command {
    const OF_A_CLUSTER: [&str; 5] = ["at", "authorities", "certificate", "private_key", "token_file"];
    let at = context.at.join(",");
    let command = command.mut_args(|arg| {
        if OF_A_CLUSTER.contains(&arg.get_id().as_str()) {
            arg.env(Resettable::Reset)
        } else {
            arg
        }
    });
    let has = command
        .get_arguments()
        .any(|arg| arg.get_id() == "at" && !arg.is_required_set());
    let command = if has {
        command.mut_arg("at", |arg| arg.default_value(at))
    } else {
        command
    };
    command.mut_subcommands(|command| apply_context(command, context))
}

/// Treats empty environment variables as unset.
fn without_empty_variables(command: clap::Command) -> clap::Command {
    let is_empty = |arg: &clap::Arg| {
        let variable = arg.get_env().and_then(std::env::var_os);
        variable.is_some_and(|value| value.is_empty())
    };
    let command = command.mut_args(|arg| {
        if is_empty(&arg) {
            arg.env(Resettable::Reset)
        } else {
            arg
        }
    });
    command.mut_subcommands(without_empty_variables)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    #[test]
    fn output_options_are_read_before_parsing() {
        for (line, json, color) in [
            ("seachange status", false, ColorWhen::Auto),
            ("seachange no-such --json --color never", true, ColorWhen::Never),
            ("seachange --color=always status", false, ColorWhen::Always),
            ("seachange send a b -- --json --color never", false, ColorWhen::Auto),
            ("seachange status --color", false, ColorWhen::Auto),
        ] {
            assert_eq!(
                OutputOptions::from_args(&words(line)),
                OutputOptions { json, color },
                "{line}"
            );
        }
    }

    /// Collects the full name and help text of every command.
    fn commands(command: &clap::Command, words: &str, found: &mut Vec<(String, String)>) {
        let mut command = command.clone();
        let help = command.render_help().to_string();
        found.push((words.to_owned(), help));
        let visible = command.get_subcommands().filter(|inner| !inner.is_hide_set());
        for inner in visible.filter(|inner| inner.get_name() != "help") {
            commands(inner, &format!("{words} {}", inner.get_name()), found);
        }
    }

    /// Returns the example lines of a help text.
    fn examples(help: &str) -> Vec<&str> {
        let after = help
            .split_once("\nExample:\n")
            .or_else(|| help.split_once("\nExamples:\n"));
        let after = after.map_or("", |(_, after)| after);
        let lines = after.lines().map_while(|line| line.strip_prefix("  "));
        lines.collect()
    }

    #[test]
    fn every_command_has_a_valid_example() {
        let mut found = Vec::new();
        commands(&help::command(), "seachange", &mut found);
        assert!(found.len() > 20, "{found:?}");
        for (words, help) in found {
            let examples = examples(&help);
            assert!(!examples.is_empty(), "{words} shows no example:\n{help}");
            for example in examples {
                assert!(example.starts_with(&words), "{words}: {example}");
                // Approximate a shell's handling of quotes and redirections. The end-to-end test runs the examples in a
                // real shell.
                let line = example.split(" > ").next().unwrap();
                let parts = line.split('\'').zip([false, true].into_iter().cycle());
                let line: Vec<&str> = parts
                    .flat_map(|(part, is_quoted)| {
                        if is_quoted {
                            vec![part]
                        } else {
                            part.split_whitespace().collect()
                        }
                    })
                    .collect();
                let parsed = help::command().try_get_matches_from(&line);
                assert!(parsed.is_ok(), "{words}: {example}: {parsed:?}");
            }
        }
    }
}
