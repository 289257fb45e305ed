//! Runs servers as child processes, and reads their resource use from /proc.

use std::collections::BTreeMap;
use std::fs::File;
use std::net::TcpListener;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};

/// The clock ticks per second in /proc (`sysconf(_SC_CLK_TCK)`, which is 100 on every Linux).
const TICKS_PER_SECOND: f64 = 100.0;
/// The time that a server may take to start responding.
pub const START_MAX: Duration = Duration::from_secs(30);

/// A server process of the measured cluster. It is killed when this value is dropped.
pub struct Process {
    command: Command,
    child: Child,
    log: PathBuf,
    stop: Option<Command>,
}

/// A thread of a process.
pub struct Thread {
    /// The first 15 bytes of the thread's name.
    pub name: String,
    /// The CPU time that the thread has used.
    pub busy: Duration,
}

impl Process {
    /// Starts the command, with its output appended to `log`.
    pub fn start(mut command: Command, log: &Path) -> anyhow::Result<Process> {
        let file = File::options().create(true).append(true).open(log)?;
        command.stdin(Stdio::piped()).stdout(file.try_clone()?).stderr(file);
        let program = command.get_program().to_string_lossy().into_owned();
        let child = command.spawn().with_context(|| format!("cannot start {program}"))?;
        Ok(Process {
            command,
            child,
            log: log.to_path_buf(),
            stop: None,
        })
    }

    /// Sets a command that stops the server when this value is dropped.
    pub fn stopped_by(mut self, stop: Command) -> Process {
        self.stop = Some(stop);
        self
    }

    /// Returns an error if the process has exited.
    pub fn check_running(&mut self) -> anyhow::Result<()> {
        match self.child.try_wait()? {
            Some(status) => bail!("the server stopped with {status}"),
            None => Ok(()),
        }
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the threads that are currently alive, by id.
    pub fn threads(&self) -> BTreeMap<u32, Thread> {
        let thread = |directory: PathBuf| {
            let read = |name: &str| std::fs::read_to_string(directory.join(name)).ok();
            let id = directory.file_name()?.to_str()?.parse().ok()?;
            let busy = Duration::from_nanos(read("schedstat")?.split(' ').next()?.parse().ok()?);
            let name = read("comm")?.trim_end().to_owned();
            Some((id, Thread { name, busy }))
        };
        let entries = std::fs::read_dir(format!("/proc/{}/task", self.id()));
        entries
            .into_iter()
            .flatten()
            .filter_map(|entry| thread(entry.ok()?.path()))
            .collect()
    }

    /// Returns the CPU time that the process has used, in seconds.
    pub fn processor_seconds(&self) -> f64 {
        processor_seconds(&self.child.id().to_string())
    }

    /// Returns the peak resident memory in bytes.
    pub fn peak_memory(&self) -> u64 {
        field(self.child.id(), "VmHWM:")
    }

    /// Returns the current resident memory in bytes.
    pub fn memory(&self) -> u64 {
        field(self.child.id(), "VmRSS:")
    }

    /// Starts the same command again after the process has exited.
    pub fn start_again(&mut self) -> anyhow::Result<()> {
        self.child = self.command.spawn().context("cannot restart the server")?;
        Ok(())
    }

    /// Appends arguments to the command, for its next start.
    pub fn add_arguments(&mut self, arguments: &[&str]) {
        self.command.args(arguments);
    }

    /// Sets an environment variable of the command, for its next start.
    pub fn set_variable(&mut self, name: &str, value: impl AsRef<std::ffi::OsStr>) {
        self.command.env(name, value);
    }

    /// Stops the process with SIGTERM, and waits until it has exited.
    pub fn terminate(&mut self) -> anyhow::Result<()> {
        output(Command::new("kill").arg(self.id().to_string()))?;
        self.child.wait()?;
        Ok(())
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Returns the tail of the process's output.
    pub fn log_end(&self) -> String {
        let text = std::fs::read(&self.log).unwrap_or_default();
        String::from_utf8_lossy(&text[text.len().saturating_sub(2000)..]).into_owned()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Some(stop) = &mut self.stop {
            let _ = stop.output();
        }
        self.kill();
    }
}

/// Runs a command to completion, and returns its standard output.
pub fn output(command: &mut Command) -> anyhow::Result<String> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command.output().with_context(|| format!("cannot run {program}"))?;
    ensure!(
        output.status.success(),
        "{program} failed: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Returns the CPU seconds that a process and its exited children have used. `process` is a process id or `self`.
pub fn processor_seconds(process: &str) -> f64 {
    // utime, stime, cutime and cstime.
    stat_sum(process, 14..=17) as f64 / TICKS_PER_SECOND
}

/// Returns the ids of a process and of its direct children.
pub fn with_children(parent: u32) -> Vec<u32> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten();
    let ids = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<u32>().ok());
    ids.filter(|&id| id == parent || stat_sum(&id.to_string(), 4..=4) == u64::from(parent))
        .collect()
}

/// Returns the sum of fields of /proc/PID/stat, which are numbered as in proc(5).
fn stat_sum(process: &str, fields: RangeInclusive<usize>) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    // The second field is the name, which may contain spaces and ends at the last parenthesis.
    let rest = text.rsplit_once(')').map_or("", |(_, rest)| rest);
    let selected = rest
        .split_ascii_whitespace()
        .skip(fields.start() - 3)
        .take(fields.count());
    selected.filter_map(|field| field.parse::<u64>().ok()).sum()
}

fn field(process: u32, name: &str) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix(name))
        .unwrap_or_default();
    let kib = line.trim().trim_end_matches(" kB").parse::<u64>().unwrap_or(0);
    kib * 1024
}

/// Returns `count` distinct free ports.
pub fn free_ports(count: usize) -> anyhow::Result<Vec<u16>> {
    let held: Vec<TcpListener> = (0..count)
        .map(|_| TcpListener::bind("127.0.0.1:0"))
        .collect::<Result<_, _>>()?;
    held.iter().map(|listener| Ok(listener.local_addr()?.port())).collect()
}

/// Retries an operation until it succeeds or [`START_MAX`] has passed.
pub async fn until<T>(what: &str, ask: impl AsyncFnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    until_within(what, START_MAX, ask).await
}

/// Retries an operation until it succeeds or `limit` has passed.
pub async fn until_within<T>(
    what: &str,
    limit: Duration,
    mut ask: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let began = Instant::now();
    loop {
        match tokio::time::timeout(Duration::from_secs(5), ask()).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) if began.elapsed() > limit => return Err(error.context(what.to_owned())),
            Err(_) if began.elapsed() > limit => bail!("{what}: no response"),
            _ => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
}
