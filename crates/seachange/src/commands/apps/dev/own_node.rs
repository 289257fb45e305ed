//! The node that `app dev` starts for a project.

use std::collections::VecDeque;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStderr, Stdio};
use std::time::Duration;

use anyhow::Context;
use environment::Environment;
use environment::channel::oneshot;
use futures::FutureExt;
use futures::future::Shared;

use super::handler_log::Filter;
use crate::cli::exit::CliError;
use crate::cli::output;
use crate::server::operator::serve_command::{Ready, serve_command};

/// The node's directory in the project. It is not the default of `serve`, whose data `--reset` must never delete.
const DIRECTORY: &str = ".seachange-node";
/// The data directory within [`DIRECTORY`].
const DATA: &str = "data";
/// The name and contents of the file that shows that this command has created the directory. It is locked while in use.
const MARKER: (&str, &str) = (".gitignore", "# The node of `seachange app dev`.\n*\n");
/// The flags with which the node could use other data, or become a member of another cluster.
const REFUSED_FLAGS: [&str; 3] = ["--data", "--join", "--config"];
/// The time after which a node that was asked to stop is killed.
const STOP_MAX: Duration = Duration::from_secs(10);
/// The number of lines of the node's log that an error quotes.
const QUOTED_LINES_MAX: usize = 5;

/// A child process that exits when this value is dropped, or when this process exits.
pub(super) struct OwnNode {
    /// The HTTP address.
    pub(super) address: String,
    process: Child,
    log_path: PathBuf,
    /// The node's last complaints, once it has closed its log.
    last_lines: Shared<oneshot::Receiver<String>>,
    _lock: File,
}

/// Splits the user's flags of `serve`, and adds the default address unless they have one.
pub(super) fn flags(text: &str, default_address: &str) -> Result<Vec<String>, CliError> {
    let mut flags = Vec::new();
    for word in text.split_whitespace() {
        let (name, value) = word.split_once('=').unwrap_or((word, ""));
        if REFUSED_FLAGS.contains(&name) {
            let what = format!("the project's own node cannot have the flag {name}");
            return Err(CliError::usage(what, "Start the node with `seachange serve` instead."));
        }
        // `serve_command` looks for these flags as separate words.
        if matches!(name, "--http" | "--peer") && !value.is_empty() {
            flags.extend([name, value]);
        } else {
            flags.push(word);
        }
    }
    if !flags.contains(&"--http") {
        flags.extend(["--http", default_address]);
    }
    Ok(flags.into_iter().map(str::to_owned).collect())
}

impl OwnNode {
    /// Starts the node, and waits until it listens. With `reset`, it starts without its data, which is deleted only
    /// if the node starts.
    pub(super) async fn start(
        project: &Path,
        flags: &[String],
        reset: bool,
        filter: Filter,
        environment: &Environment,
    ) -> anyhow::Result<OwnNode> {
        let directory = project.join(DIRECTORY);
        let lock = claim(&directory).with_context(|| format!("cannot use {} for a node", directory.display()))?;
        let data = directory.join(DATA);
        let context = || format!("cannot reset {}", data.display());
        let old = if reset {
            set_aside(&data, environment).with_context(context)?
        } else {
            None
        };
        let started = Self::spawn(&directory, lock, flags, filter, environment).await;
        match old {
            Some(old) if started.is_ok() => fs::remove_dir_all(old).with_context(context)?,
            Some(old) => {
                fs::remove_dir_all(&data).ok();
                fs::rename(old, &data).with_context(context)?;
            }
            None => {}
        }
        started
    }

    async fn spawn(
        directory: &Path,
        lock: File,
        flags: &[String],
        filter: Filter,
        environment: &Environment,
    ) -> anyhow::Result<OwnNode> {
        let data = directory.join(DATA);
        let log_path = directory.join("log.ndjson");
        let log = File::create(&log_path).with_context(|| format!("cannot write {}", log_path.display()))?;
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        let mut process = serve_command(&std::env::current_exe()?, &data, &flags)
            .args(["--json", "--log-json", "--until-stdin-ends", "--share-code"])
            // A higher level would hide the handlers' lines.
            .env_remove("SEACHANGE_LOG")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            // Ctrl-C reaches only this process, which then stops the node.
            .process_group(0)
            .spawn()
            .context("cannot start a node")?;
        let pipes = process.stdout.take().zip(process.stderr.take());
        let (stdout, stderr) = pipes.context("cannot read the node's output")?;
        let (sender, last_lines) = oneshot::channel();
        environment.spawn_worker("log of the node", async move {
            sender.send(copy_log(stderr, log, &filter)).ok();
        });
        let (sender, first_line) = oneshot::channel();
        environment.spawn_worker("first line of the node", async move {
            sender.send(BufReader::new(stdout).lines().next()).ok();
        });
        let mut node = OwnNode {
            address: String::new(),
            process,
            log_path,
            last_lines: last_lines.shared(),
            _lock: lock,
        };
        let first_line = first_line.await.ok().flatten().and_then(Result::ok);
        let Some(Ready { http, .. }) = first_line.and_then(|line| serde_json::from_str(&line).ok()) else {
            return Err(node.exited().await.into());
        };
        output::progress(format!(
            "started a node at {http}, with its data and log in {}",
            directory.display()
        ));
        node.address = http;
        Ok(node)
    }

    /// Waits until the node exits, and returns the reason.
    pub(super) async fn exited(&self) -> CliError {
        let lines = self.last_lines.clone().await.unwrap_or_default();
        let remedy = format!("Its log is in {}.", self.log_path.display());
        CliError::failed(format!("the project's node has stopped{lines}"), remedy)
    }

    /// Stops the node, and waits until it has released its address and data.
    pub(super) async fn stop(&mut self, environment: &Environment) {
        drop(self.process.stdin.take());
        environment::timeout(environment, STOP_MAX, self.exited()).await.ok();
    }
}

impl Drop for OwnNode {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().ok();
    }
}

/// Creates or recognizes the node's directory, and locks it.
fn claim(directory: &Path) -> io::Result<File> {
    match DirBuilder::new().mode(0o700).create(directory) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    let marker = directory.join(MARKER.0);
    if fs::read_dir(directory)?.next().is_none() {
        fs::write(&marker, MARKER.1)?;
    }
    if !fs::read_to_string(&marker).is_ok_and(|text| text == MARKER.1) {
        return Err(io::Error::other("`app dev` did not create it; move it elsewhere"));
    }
    let lock = File::open(marker)?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(io::Error::other("another `app dev` is using it; stop that one first")),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// Renames a data directory, unless a node is using it. Returns the new path, or `None` if there is no data.
fn set_aside(data: &Path, environment: &Environment) -> io::Result<Option<PathBuf>> {
    let renamed = data.with_extension("deleted");
    if renamed.symlink_metadata().is_ok() {
        fs::remove_dir_all(&renamed)?;
    }
    let _lock = match environment.disk.lock(&data.join("lock")) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) if error.kind() == ErrorKind::WouldBlock => {
            return Err(io::Error::other("a node is using it; stop that node first"));
        }
        lock => lock?,
    };
    fs::rename(data, &renamed)?;
    Ok(Some(renamed))
}

/// Copies the node's log to a file until it ends, and prints the handlers' lines. Returns the last errors, each on a new
/// line.
fn copy_log(stderr: ChildStderr, mut file: File, filter: &Filter) -> String {
    let mut errors = VecDeque::new();
    for line in BufReader::new(stderr).split(b'\n').map_while(Result::ok) {
        // A full disk must not stop the handlers' lines.
        file.write_all(&[&line, &b"\n"[..]].concat()).ok();
        let error = match json::parse(&line) {
            Ok(event) => {
                filter.text_of(&event).into_iter().for_each(output::progress);
                error_of(&event)
            }
            Err(_) => Some(String::from_utf8_lossy(&line).into_owned()),
        };
        errors.extend(error.filter(|text| !text.is_empty()));
        if errors.len() > QUOTED_LINES_MAX {
            errors.pop_front();
        }
    }
    errors.iter().flat_map(|error| ["\n  ", error]).collect()
}

/// Returns the text of an error in the node's log, or of the error with which `serve --json` exits.
fn error_of(event: &serde_json::Value) -> Option<String> {
    let logged = event["fields"]["message"]
        .as_str()
        .filter(|_| event["level"] == "ERROR");
    logged.or(event["detail"].as_str()).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_default_to_the_usual_address() {
        let check = |text| flags(text, "usual:1").map(|flags| flags.join(" ")).ok();
        assert_eq!(check(" --zone  a ").as_deref(), Some("--zone a --http usual:1"));
        assert_eq!(check("--http=other:2").as_deref(), Some("--http other:2"));
        assert_eq!(["--join a:1", "--data=a", "--config a"].map(check), [None, None, None]);
    }

    #[test]
    fn foreign_or_used_directory_is_refused() {
        let project = tempfile::tempdir().unwrap();
        let (own, foreign) = (project.path().join("own"), project.path().join("foreign"));
        fs::create_dir_all(foreign.join("data")).unwrap();
        assert!(claim(&foreign).is_err());
        let _lock = claim(&own).unwrap();
        assert!(claim(&own).is_err());
    }

    #[tokio::test]
    async fn reset_spares_used_and_linked_data() {
        let (project, environment) = (tempfile::tempdir().unwrap(), environment::real::environment());
        let (data, link) = (project.path().join("data"), project.path().join("link"));
        fs::create_dir_all(data.join("log")).unwrap();
        let lock = environment.disk.lock(&data.join("lock")).unwrap();
        assert!(set_aside(&data, &environment).is_err());
        drop(lock);
        std::os::unix::fs::symlink(&data, &link).unwrap();
        fs::remove_dir_all(set_aside(&link, &environment).unwrap().unwrap()).unwrap();
        assert!(data.join("log").exists() && !link.exists());
    }
}
