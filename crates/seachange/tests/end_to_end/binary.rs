use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Output, Stdio};
use std::sync::Once;

use environment::Environment;
use seachange::demo::local_cluster::LocalCluster;

/// Returns the path of the binary under test.
pub fn program() -> &'static Path {
    // Nodes compile the built-in modules while a request waits. A dozen nodes doing so at once would miss its deadline.
    static CODE_CACHE_FILLED: Once = Once::new();
    CODE_CACHE_FILLED.call_once(|| {
        for name in [
            "documents/documents",
            "documents/level-2/documents",
            "transform/transform",
        ] {
            let module = std::fs::read(app(name).with_extension("wasm")).unwrap();
            host::Registry::new(Vec::new()).try_module(&module).unwrap();
        }
    });
    Path::new(env!("CARGO_BIN_EXE_seachange"))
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

/// Starts a cluster with the smallest log segments. A node writes a whole segment in advance and reads it at every start.
pub async fn start_cluster(program: &Path, nodes: usize, flags: &[&str], environment: &Environment) -> LocalCluster {
    let flags = [flags, &["--log-segment-bytes", "8388608"]].concat();
    let started = LocalCluster::start_with(program, nodes, &flags, environment.clone());
    started.await.unwrap()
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
        assert!(result.err.starts_with("seachange: "), "{result:?}");
        result.err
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
