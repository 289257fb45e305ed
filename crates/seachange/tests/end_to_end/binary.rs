use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Output, Stdio};
use std::sync::Once;

use client::wire::{ChangeRecord, DryRun, Status, Verdict};
use environment::Environment;
use seachange::demo::local_cluster::{LocalCluster, LocalNode};
use serde_json::Value;

use crate::served::SMALL_SEGMENTS;
use crate::wait::{DEADLINE, poll};

/// Returns the path of the binary under test.
pub fn program() -> &'static Path {
    // Nodes compile the built-in modules while a request waits. A dozen nodes doing so at once would miss its deadline.
    static CODE_CACHE_FILLED: Once = Once::new();
    CODE_CACHE_FILLED.call_once(|| {
        // `cargo xtask test` starts a process for each test, and fills the cache before the first.
        if std::env::var_os("TEST_CODE_CACHE_FILLED").is_none() {
            built_in_modules_compile();
        }
    });
    Path::new(env!("CARGO_BIN_EXE_seachange"))
}

#[test]
fn built_in_modules_compile() {
    for name in [
        "documents/documents",
        "documents/level-2/documents",
        "transform/transform",
    ] {
        let module = std::fs::read(app(name).with_extension("wasm")).unwrap();
        host::Registry::new(Vec::new()).try_module(&module).expect(name);
    }
}

/// Returns the directory of an example application in the repository.
pub fn app(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../apps").join(name)
}

/// Starts a local cluster of the binary under test.
pub async fn cluster(nodes: usize) -> (LocalCluster, Environment) {
    let environment = environment::real::environment();
    (start_cluster(program(), nodes, &[], &environment).await, environment)
}

/// Starts a cluster with the smallest log segments.
pub async fn start_cluster(program: &Path, nodes: usize, flags: &[&str], environment: &Environment) -> LocalCluster {
    let flags = [flags, &SMALL_SEGMENTS].concat();
    let started = LocalCluster::start_with(program, nodes, &flags, environment.clone());
    started.await.unwrap()
}

/// Waits until all nodes have applied every acknowledged write and are at the same index. Returns their statuses.
pub async fn caught_up(cluster: &LocalCluster) -> Vec<Status> {
    let index = CommandLine::of(cluster).read_index();
    cluster.wait_until_equal(index, DEADLINE).await.unwrap()
}

/// Waits for a line of a node's log that contains all of `values`, and returns it. A node writes its log asynchronously,
/// so a line can appear after the response to the request that caused it.
pub async fn log_line(node: &LocalNode, values: &[&str]) -> String {
    poll(&environment::real::environment(), async || {
        // The log may escape the quotation marks in a message.
        let log = std::fs::read_to_string(node.log_path()).unwrap().replace('\\', "");
        let mut complete = log.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        let line = complete.find(|line| values.iter().all(|value| line.contains(value)));
        line.map(|line| line.trim_end().to_owned())
            .ok_or_else(|| format!("no line has {values:?}: {log}"))
    })
    .await
}

/// Runs CLI commands against a cluster.
pub struct CommandLine {
    at: String,
}

/// The exit code and output of a command.
#[derive(Debug)]
pub struct CommandOutput {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl CommandOutput {
    /// Parses the last line of the output of a command that was run with `--json`.
    #[track_caller]
    pub fn json(&self) -> Value {
        last_object(&self.out)
    }

    /// Asserts the exit code and the error code of a command that was run with `--json`. Returns the error's `detail` and
    /// `remedy`, in which a test can look for names and numbers.
    #[track_caller]
    pub fn error(&self, exit: i32, code: &str) -> String {
        assert_eq!(self.code, exit, "{self:?}");
        let error = last_object(&self.err);
        assert_eq!(error["code"], code, "{self:?}");
        ["detail", "remedy"]
            .map(|field| error[field].as_str().unwrap_or_default())
            .join("\n")
    }
}

#[track_caller]
fn last_object(text: &str) -> Value {
    serde_json::from_str(text.lines().last().unwrap_or_default()).expect(text)
}

/// Asserts that a dry run has a check with this name and verdict, whose text mentions all of `values`.
#[track_caller]
pub fn assert_check(report: &DryRun, name: &str, verdict: Verdict, values: &[&str]) {
    let mut checks = report
        .checks
        .iter()
        .filter(|check| check.name == name && check.verdict == verdict);
    assert!(
        checks.any(|check| values.iter().all(|value| check.what.contains(value))),
        "{name} {verdict} {values:?}: {report:#?}"
    );
}

/// Returns the names of the checks of a dry run that have this verdict.
pub fn checks_with(report: &DryRun, verdict: Verdict) -> Vec<&str> {
    let checks = report.checks.iter().filter(|check| check.verdict == verdict);
    checks.map(|check| check.name.as_str()).collect()
}

/// Asserts that `text` mentions all of `values`, such as names, numbers, flags and commands.
#[track_caller]
pub fn assert_mentions(text: &str, values: &[&str]) {
    for value in values {
        assert!(text.contains(value), "{value:?} is missing from: {text}");
    }
}

impl CommandLine {
    pub fn of(cluster: &LocalCluster) -> CommandLine {
        CommandLine::at(cluster.addresses().join(","))
    }

    pub fn at(at: String) -> CommandLine {
        CommandLine { at }
    }

    /// Runs a command to completion.
    pub fn run(&self, arguments: &[&str]) -> CommandOutput {
        run(Command::new(program()).args(arguments).env("SEACHANGE_AT", &self.at))
    }

    /// Runs a command that must succeed, and returns its output without trailing whitespace.
    pub fn ok(&self, arguments: &[&str]) -> String {
        let result = self.run(arguments);
        assert_eq!(result.code, 0, "{arguments:?}: {result:?}");
        result.out.trim_end().to_owned()
    }

    /// Runs a command that must exit with `code`, and returns its standard error.
    pub fn fails(&self, code: i32, arguments: &[&str]) -> String {
        let result = self.run(arguments);
        assert_eq!(result.code, code, "{arguments:?}: {result:?}");
        let error = result.err.lines().find(|line| !line.starts_with("warning: "));
        assert!(error.is_some_and(|line| line.starts_with("seachange: ")), "{result:?}");
        result.err
    }

    /// Runs a command with `--json`.
    pub fn run_json(&self, arguments: &[&str]) -> CommandOutput {
        self.run(&[arguments, &["--json"]].concat())
    }

    /// Runs a command with `--json` that must succeed, and returns the last object that it prints.
    #[track_caller]
    pub fn json(&self, arguments: &[&str]) -> Value {
        last_object(&self.ok(&[arguments, &["--json"]].concat()))
    }

    /// Runs a command that must fail with this exit code and error code. See [`CommandOutput::error`].
    #[track_caller]
    pub fn error(&self, exit: i32, code: &str, arguments: &[&str]) -> String {
        self.run_json(arguments).error(exit, code)
    }

    /// Runs an installation or upgrade as a dry run that must exit with `exit`.
    #[track_caller]
    pub fn dry_run(&self, exit: i32, arguments: &[&str]) -> DryRun {
        let result = self.run_json(&[arguments, &["--dry-run"]].concat());
        assert_eq!(result.code, exit, "{arguments:?}: {result:?}");
        serde_json::from_value(result.json()).unwrap()
    }

    /// Returns the index of a linearizable read, which covers every acknowledged write. The indexes in a status can be
    /// older, because a node publishes them asynchronously.
    pub fn read_index(&self) -> u64 {
        self.json(&["settings", "list"])["index"].as_u64().unwrap()
    }

    /// Returns the most recent change of an application.
    pub fn last_change(&self) -> ChangeRecord {
        serde_json::from_value(self.json(&["change", "list"])).unwrap()
    }

    /// Starts a command whose output is read while it runs.
    pub fn follow(&self, arguments: &[&str]) -> RunningCommand {
        let mut child = Command::new(program())
            .args(arguments)
            .env("SEACHANGE_AT", &self.at)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let out = BufReader::new(child.stdout.take().unwrap());
        RunningCommand { child, out }
    }

    /// Installs a version of an example application.
    pub fn install(&self, name: &str) {
        self.ok(&["app", "install", &app(name).display().to_string()]);
    }
}

/// A running command.
pub struct RunningCommand {
    child: Child,
    out: BufReader<ChildStdout>,
}

impl RunningCommand {
    /// Reads output until it contains `expected`.
    pub fn until(&mut self, expected: &str) {
        let mut read = String::new();
        while !read.contains(expected) {
            let before = read.len();
            self.out.read_line(&mut read).unwrap();
            assert!(
                read.len() > before,
                "the command ended before it printed {expected:?}: {read}"
            );
        }
    }

    /// Reads standard error until a line contains `expected`.
    pub fn until_error(&mut self, expected: &str) {
        let mut lines = BufReader::new(self.child.stderr.as_mut().unwrap()).lines();
        assert!(
            lines.any(|line| line.unwrap().contains(expected)),
            "the command never printed {expected:?}"
        );
    }

    /// Reads one line of output.
    pub fn line(&mut self) -> String {
        let mut read = String::new();
        self.out.read_line(&mut read).unwrap();
        read
    }

    /// Kills the command.
    pub fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Reads one line of output, and parses it as JSON.
    pub fn json(&mut self) -> serde_json::Value {
        let mut read = String::new();
        self.out.read_line(&mut read).unwrap();
        serde_json::from_str(&read).unwrap_or_else(|error| panic!("{error}: {read:?}"))
    }

    /// Waits for the command to exit, and returns its remaining output.
    pub fn ended(mut self) -> CommandOutput {
        let mut out = String::new();
        self.out.read_to_string(&mut out).unwrap();
        let Output { status, stderr, .. } = self.child.wait_with_output().unwrap();
        CommandOutput {
            code: status.code().unwrap_or(-1),
            out,
            err: String::from_utf8(stderr).unwrap(),
        }
    }
}

/// Runs a command to completion.
pub fn run(command: &mut Command) -> CommandOutput {
    let Output { status, stdout, stderr } = command.output().unwrap();
    CommandOutput {
        code: status.code().unwrap_or(-1),
        out: String::from_utf8(stdout).unwrap(),
        err: String::from_utf8(stderr).unwrap(),
    }
}
