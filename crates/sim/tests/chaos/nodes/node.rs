use std::fs::OpenOptions;
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use environment::Environment;
use environment::channel::oneshot;
use rustix::process::Signal;
use server::operator::serve_command::{Ready, serve_command};

use super::paused::{Paused, signal};
use crate::proxy::Proxy;

/// The time that a node may take to start serving on a busy machine.
const START_MAX: Duration = Duration::from_secs(60);
/// The time that a node may take to exit after SIGTERM.
const STOP_MAX: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(10);
const LOG_TAIL_BYTES: usize = 3000;

/// Limits that are small enough to be reached in a one-minute run: disks fill up, logs are purged, and a node that was
/// offline for a while needs a snapshot.
const FLAGS: [&str; 10] = [
    "--disk-reserve-bytes",
    "16777216",
    "--log-segment-bytes",
    "8388608",
    "--snapshot-log-bytes",
    "200000",
    "--log-keep-entries",
    "100",
    "--cache-bytes",
    "16777216",
];

/// A node running as a child process, behind its proxies. It exits when this value is dropped or when the test process
/// exits.
pub struct Node {
    pub name: String,
    program: PathBuf,
    /// The directory of the node's diagnostic log. The data directory may be elsewhere.
    directory: PathBuf,
    data: PathBuf,
    join: Option<String>,
    pub peer: Proxy,
    pub http: Proxy,
    environment: Environment,
    process: Option<Process>,
}

struct Process {
    child: Child,
    /// Receives the first line of the process's output. `None` once it has been consumed.
    first_line: Option<oneshot::Receiver<std::io::Result<String>>>,
    /// The node's own HTTP address, as opposed to that of its proxy.
    http: String,
    paused: Option<Paused>,
}

/// The startup configuration of a node.
pub struct NodeConfig<'a> {
    pub name: &'a str,
    pub program: &'a Path,
    pub directory: PathBuf,
    pub data: PathBuf,
    pub join: Option<String>,
    pub proxies: (Proxy, Proxy),
}

impl Node {
    pub fn new(config: NodeConfig<'_>, environment: Environment) -> anyhow::Result<Node> {
        std::fs::create_dir_all(&config.directory)?;
        let (peer, http) = config.proxies;
        Ok(Node {
            name: config.name.to_owned(),
            program: config.program.to_path_buf(),
            directory: config.directory,
            data: config.data,
            join: config.join,
            peer,
            http,
            environment,
            process: None,
        })
    }

    /// Starts the process. Call [`Node::ready`] to wait until it serves.
    pub fn spawn(&mut self) -> anyhow::Result<()> {
        ensure!(self.process.is_none(), "node {} is already running", self.name);
        let mut child = self.command()?.spawn().context("cannot start a node")?;
        let (sender, receiver) = oneshot::channel();
        if let Some(stdout) = child.stdout.take() {
            self.environment.spawn_worker("first line of a node", async move {
                let mut line = String::new();
                let read = BufReader::new(stdout).read_line(&mut line);
                sender.send(read.map(|_| line)).ok();
            });
        }
        self.process = Some(Process {
            child,
            first_line: Some(receiver),
            http: String::new(),
            paused: None,
        });
        Ok(())
    }

    /// Waits until the node serves, and points its proxies at it.
    pub async fn ready(&mut self) -> anyhow::Result<()> {
        let waiting = self.process.as_mut().and_then(|process| process.first_line.take());
        let Some(receiver) = waiting else {
            bail!("node {} was not started", self.name);
        };
        let line = match environment::timeout(&self.environment, START_MAX, receiver).await {
            Ok(line) => line.context("cannot read the node's output")??,
            Err(environment::TimedOut) => {
                bail!(
                    "node {} did not start serving within {START_MAX:?}{}",
                    self.name,
                    self.log_tail()
                )
            }
        };
        let ready: Ready = serde_json::from_str(&line)
            .with_context(|| format!("node {} exited before it started serving{}", self.name, self.log_tail()))?;
        self.peer.set_target(Some(ready.peer));
        self.http.set_target(Some(ready.http.clone()));
        if let Some(process) = &mut self.process {
            process.http = ready.http;
        }
        Ok(())
    }

    /// Waits until the node serves. Returns immediately if it already does.
    pub async fn ensure_serving(&mut self) -> anyhow::Result<()> {
        match &self.process {
            Some(process) if process.first_line.is_none() => Ok(()),
            Some(_) | None => self.ready().await,
        }
    }

    fn command(&self) -> anyhow::Result<Command> {
        let log = OpenOptions::new().create(true).append(true).open(self.log_path())?;
        let mut command = serve_command(&self.program, &self.data, &FLAGS);
        command
            .args(["--json", "--until-stdin-ends", "--name", &self.name])
            .args(["--advertise-http", self.http.address()])
            .args(["--advertise-peer", self.peer.address()])
            .env("RUST_BACKTRACE", "1")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log)
            // Ctrl-C must reach only the test process. The nodes exit when it does.
            .process_group(0);
        if let Some(peer) = &self.join {
            command.args(["--join", peer]);
        }
        Ok(command)
    }

    /// Returns the node's own HTTP address, which bypasses its proxy.
    pub fn direct_http(&self) -> Option<&str> {
        self.process
            .as_ref()
            .map(|process| process.http.as_str())
            .filter(|http| !http.is_empty())
    }

    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// Returns the contents of the node's diagnostic log.
    pub fn log(&self) -> String {
        let text = std::fs::read(self.log_path()).unwrap_or_default();
        String::from_utf8_lossy(&text).into_owned()
    }

    fn log_path(&self) -> PathBuf {
        self.directory.join("log.txt")
    }

    pub fn log_tail(&self) -> String {
        let log = self.log();
        let begin = log.len().saturating_sub(LOG_TAIL_BYTES);
        let begin = (begin..=log.len()).find(|at| log.is_char_boundary(*at)).unwrap_or(0);
        format!("\n  last log lines of node {}:\n{}", self.name, log[begin..].trim_end())
    }

    fn forget(&mut self) -> Option<Process> {
        self.peer.set_target(None);
        self.http.set_target(None);
        self.process.take()
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        self.check_running()?;
        if let Some(mut process) = self.forget() {
            process.child.kill()?;
            process.child.wait()?;
        }
        Ok(())
    }

    /// Sends SIGTERM, and requires the process to exit successfully on its own.
    pub async fn terminate(&mut self) -> anyhow::Result<()> {
        self.check_running()?;
        let Some(process) = &mut self.process else {
            bail!("node {} is not running", self.name);
        };
        signal(process.child.id(), Signal::TERM)?;
        let deadline = self.environment.clock.now() + STOP_MAX;
        let status = loop {
            if let Some(status) = process.child.try_wait()? {
                break status;
            }
            if self.environment.clock.now() > deadline {
                bail!(
                    "node {} did not exit within {STOP_MAX:?} of SIGTERM{}",
                    self.name,
                    self.log_tail()
                );
            }
            self.environment.sleep(POLL).await;
        };
        self.forget();
        ensure!(
            status.success(),
            "node {} exited with {status} after SIGTERM{}",
            self.name,
            self.log_tail()
        );
        Ok(())
    }

    /// Suspends the process with SIGSTOP until [`Node::resume`] is called.
    pub fn pause(&mut self) -> anyhow::Result<()> {
        if let Some(process) = &mut self.process {
            process.paused = Some(Paused::new(process.child.id())?);
        }
        Ok(())
    }

    pub fn resume(&mut self) {
        if let Some(process) = &mut self.process {
            process.paused = None;
        }
    }

    /// Fails if the process has exited unexpectedly.
    pub fn check_running(&mut self) -> anyhow::Result<()> {
        if let Some(process) = &mut self.process
            && let Some(status) = process.child.try_wait()?
        {
            bail!("node {} exited unexpectedly: {status}{}", self.name, self.log_tail());
        }
        Ok(())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(mut process) = self.forget() {
            process.child.kill().ok();
            process.child.wait().ok();
        }
    }
}
