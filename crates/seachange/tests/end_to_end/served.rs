//! A single node process on a data directory that the test manages.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::Value;

use crate::binary::{program, run};

pub fn json_of(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// A node process that is killed on drop.
pub struct NodeProcess {
    process: Child,
    /// The JSON line that the node printed when it became ready.
    pub ready: Value,
}

impl NodeProcess {
    pub fn start(data: &Path, name: &str, join: Option<&str>) -> NodeProcess {
        let flags = join.map_or_else(Vec::new, |join| vec!["--join", join]);
        NodeProcess::start_with(data, name, &flags)
    }

    pub fn start_with(data: &Path, name: &str, flags: &[&str]) -> NodeProcess {
        let mut command = Command::new(program());
        command
            .args(["serve", "--json", "--until-stdin-ends", "--name", name])
            .args(["--http", "127.0.0.1:0", "--peer", "127.0.0.1:0", "--data"])
            .arg(data)
            .args(flags)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        let mut process = command.spawn().unwrap();
        let mut line = String::new();
        BufReader::new(process.stdout.take().unwrap())
            .read_line(&mut line)
            .unwrap();
        NodeProcess {
            process,
            ready: json_of(&line),
        }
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
