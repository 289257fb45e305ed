use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, bail};
use environment::Environment;
use environment::channel::oneshot;
use environment::real::ReservedPort;

use crate::server::operator::serve_command::{ANY_PORT, Ready, serve_command};

/// Time limit for a node to drain and exit after it is asked to stop.
const STOP_MAX: Duration = Duration::from_secs(10);
/// Number of bytes from the end of a log that are included in an error.
const LOG_END_BYTES: usize = 2000;

/// One node, running as a child process. It exits when this value is dropped or when the parent process exits.
#[derive(Debug)]
pub struct LocalNode {
    program: PathBuf,
    directory: PathBuf,
    join: Option<String>,
    flags: Vec<String>,
    ready: Ready,
    process: Option<Child>,
    /// The reservations that keep other processes off the ports while the node is down.
    ports: Vec<ReservedPort>,
}

/// Returns the name of the node with the given number: `a`, `b` and so on.
pub(super) fn name_of(number: usize) -> String {
    char::from_digit(u32::try_from(number).unwrap_or(u32::MAX) + 10, 36).map_or(format!("node-{number}"), String::from)
}

impl LocalNode {
    pub(super) async fn start(
        program: &Path,
        directory: PathBuf,
        join: Option<String>,
        flags: &[&str],
        environment: &Environment,
    ) -> anyhow::Result<LocalNode> {
        std::fs::create_dir_all(&directory).with_context(|| format!("cannot create {}", directory.display()))?;
        let name = directory
            .file_name()
            .map_or_else(String::new, |name| name.to_string_lossy().into_owned());
        let mut node = LocalNode {
            program: program.to_path_buf(),
            directory,
            join,
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
            ready: Ready {
                name,
                http: String::new(),
                peer: String::new(),
                kafka: None,
                pid: 0,
            },
            process: None,
            ports: Vec::new(),
        };
        node.ready.http = node.reserve_port()?;
        node.ready.peer = node.reserve_port()?;
        node.restart(environment).await?;
        Ok(node)
    }

    pub(super) async fn restart(&mut self, environment: &Environment) -> anyhow::Result<()> {
        let log = OpenOptions::new().create(true).append(true).open(self.log_path())?;
        let child = self.command(log)?.spawn();
        let mut child = child.with_context(|| format!("cannot start {}", self.program.display()))?;
        let (sender, receiver) = oneshot::channel();
        if let Some(stdout) = child.stdout.take() {
            environment.spawn_worker("first line of a node", async move {
                let mut line = String::new();
                let read = BufReader::new(stdout).read_line(&mut line);
                let _ = sender.send(read.map(|_| line));
            });
        }
        self.process = Some(child);
        let first_line = match environment::timeout(environment, super::START_MAX, receiver).await {
            Ok(Ok(line)) => line?,
            Ok(Err(_)) => String::new(),
            Err(environment::TimedOut) => {
                bail!(
                    "node {} was not ready within {} s{}",
                    self.name(),
                    super::START_MAX.as_secs(),
                    self.log_end()
                )
            }
        };
        self.ready = serde_json::from_str(&first_line)
            .with_context(|| format!("node {} did not start{}", self.name(), self.log_end()))?;
        Ok(())
    }

    fn reserve_port(&mut self) -> anyhow::Result<String> {
        let port = ReservedPort::new().context("cannot reserve a port")?;
        let address = port.address().to_string();
        self.ports.push(port);
        Ok(address)
    }

    fn command(&mut self, log: File) -> anyhow::Result<Command> {
        let mut flags = self.flags.clone();
        let kafka = flags.iter_mut().skip_while(|flag| *flag != "--kafka").nth(1);
        if let Some(kafka) = kafka.filter(|address| *address == ANY_PORT) {
            *kafka = self.reserve_port()?;
        }
        let identity = ["--name", self.name(), "--http", self.http(), "--peer", self.peer()];
        let mut command = serve_command(&self.program, &self.data(), &identity);
        command
            .args(["--json", "--until-stdin-ends"])
            .args(flags)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log)
            // A separate process group keeps Ctrl-C from reaching the node. The parent process stops the node itself.
            .process_group(0);
        if let Some(peer) = &self.join {
            command.args(["--join", peer]);
        }
        Ok(command)
    }

    /// Returns the node's Kafka address, if Kafka is enabled.
    #[must_use]
    pub fn kafka(&self) -> Option<&str> {
        self.ready.kafka.as_deref()
    }

    pub(super) fn keep_kafka_port(&mut self) {
        let value = self.flags.iter_mut().skip_while(|flag| *flag != "--kafka").nth(1);
        if let Some((value, address)) = value.zip(self.ready.kafka.as_ref()) {
            value.clone_from(address);
        }
    }

    pub(super) fn set_program(&mut self, program: &Path) {
        self.program = program.to_owned();
    }

    pub(super) fn add_flags(&mut self, flags: Vec<String>) {
        self.flags.extend(flags);
    }

    /// Returns the node's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.ready.name
    }

    /// Returns the node's address for HTTP and the client protocol.
    #[must_use]
    pub fn http(&self) -> &str {
        &self.ready.http
    }

    /// Returns the node's peer address.
    #[must_use]
    pub fn peer(&self) -> &str {
        &self.ready.peer
    }

    /// Returns the process id, if the node is running.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Child::id)
    }

    /// Returns the node's data directory.
    #[must_use]
    pub fn data(&self) -> PathBuf {
        self.directory.join("data")
    }

    /// Returns the path of the node's log file.
    #[must_use]
    pub fn log_path(&self) -> PathBuf {
        self.directory.join("log.txt")
    }

    /// Returns the end of the node's log, for use in an error message.
    #[must_use]
    pub fn log_end(&self) -> String {
        let text = std::fs::read(self.log_path()).unwrap_or_default();
        let end = String::from_utf8_lossy(&text[text.len().saturating_sub(LOG_END_BYTES)..]).into_owned();
        match end.trim_end() {
            "" => format!("\n  (node {} logged nothing)", self.name()),
            end => format!("\n  last log lines of node {}:\n{end}", self.name()),
        }
    }

    /// Returns whether the node's log shows that one of its ports was already in use.
    pub(super) fn port_was_taken(&self) -> bool {
        self.log_end().contains("Address already in use")
    }

    pub(super) fn kill(&mut self) -> anyhow::Result<()> {
        if let Some(mut process) = self.process.take() {
            let name = self.name();
            process.kill().with_context(|| format!("cannot kill node {name}"))?;
            let exited = process.wait();
            exited.with_context(|| format!("cannot wait for node {name} to exit"))?;
        }
        Ok(())
    }

    /// Closes the node's standard input, which makes it drain and exit.
    pub(super) fn request_stop(&mut self) {
        if let Some(process) = &mut self.process {
            drop(process.stdin.take());
        }
    }

    /// Waits for the node to exit, and returns its exit status. Kills the node if it does not exit in time.
    pub(super) async fn wait_for_exit(&mut self, environment: &Environment) -> anyhow::Result<ExitStatus> {
        let deadline = environment.clock.now() + STOP_MAX;
        while let Some(process) = &mut self.process {
            if let Some(status) = process.try_wait()? {
                self.process = None;
                return Ok(status);
            }
            if environment.clock.now() > deadline {
                self.kill()?;
                bail!(
                    "node {} did not stop within {} s{}",
                    self.name(),
                    STOP_MAX.as_secs(),
                    self.log_end()
                );
            }
            environment.sleep(super::POLL).await;
        }
        bail!("node {} is not running", self.name())
    }
}

impl Drop for LocalNode {
    fn drop(&mut self) {
        let _ = self.kill();
    }
}
