//! A single node process on a data directory that the test manages.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};

use seachange::demo::local_cluster::serve_command;
use serde_json::Value;

use crate::binary::{CommandOutput, program, run};
use crate::wait::until_some;

/// A node writes a whole log segment in advance and reads it at every start.
pub const SMALL_SEGMENTS: [&str; 2] = ["--log-segment-bytes", "8388608"];

/// Returns the command that starts a node with the smallest log segments, unless `flags` sets their size.
pub fn serve(program: &Path, data: &Path, flags: &[&str]) -> Command {
    let mut command = serve_command(program, data, flags);
    if !flags.contains(&SMALL_SEGMENTS[0]) {
        command.args(SMALL_SEGMENTS);
    }
    command
}

/// Runs a node that is expected to exit at startup.
pub fn failed_start(data: impl AsRef<Path>, flags: &[&str]) -> CommandOutput {
    run(&mut serve(program(), data.as_ref(), flags))
}

pub fn json_of(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// A node process that is killed on drop.
pub struct NodeProcess {
    pub process: Child,
    /// The JSON line that the node printed when it became ready, or null before [`NodeProcess::until_ready`].
    pub ready: Value,
}

impl NodeProcess {
    pub fn start(data: &Path, name: &str, join: Option<&str>) -> NodeProcess {
        let flags = join.map_or_else(Vec::new, |join| vec!["--join", join]);
        NodeProcess::start_with(data, name, &flags)
    }

    pub fn start_with(data: &Path, name: &str, flags: &[&str]) -> NodeProcess {
        let mut command = serve(program(), data, flags);
        command.args(["--json", "--name", name]);
        NodeProcess::spawn(command.stdout(Stdio::piped()).stderr(Stdio::null())).until_ready()
    }

    /// Starts a command from [`serve`] without waiting. The node exits if the test process does.
    pub fn spawn(command: &mut Command) -> NodeProcess {
        NodeProcess {
            process: command.arg("--until-stdin-ends").stdin(Stdio::piped()).spawn().unwrap(),
            ready: Value::Null,
        }
    }

    /// Reads the first line of a node that has `--json` and a piped standard output.
    pub fn until_ready(mut self) -> NodeProcess {
        let mut line = String::new();
        BufReader::new(self.process.stdout.take().unwrap())
            .read_line(&mut line)
            .unwrap();
        self.ready = json_of(&line);
        self
    }

    pub async fn until_exit(mut self) -> ExitStatus {
        until_some(&environment::real::environment(), "the node to exit", async || {
            self.process.try_wait().unwrap()
        })
        .await
    }

    /// Sends SIGTERM, and waits for the node to exit.
    pub async fn terminate(self) -> ExitStatus {
        let kill = format!("kill -TERM {}", self.process.id());
        assert_eq!(run(Command::new("sh").args(["-c", &kill])).code, 0);
        self.until_exit().await
    }

    pub fn http(&self) -> &str {
        self.ready["http"].as_str().unwrap()
    }

    /// Runs a CLI command against the node. The command must succeed.
    pub fn run(&self, arguments: &[&str]) -> String {
        let result = run(Command::new(program()).args(arguments).env("SEACHANGE_AT", self.http()));
        assert_eq!(result.code, 0, "{arguments:?}: {result:?}");
        result.out
    }

    /// Stops the node gracefully.
    pub fn stop(mut self) {
        drop(self.process.stdin.take());
        assert!(self.process.wait().unwrap().success());
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().ok();
    }
}
