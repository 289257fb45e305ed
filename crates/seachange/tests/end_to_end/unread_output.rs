//! Nodes must serve and stop normally even if their standard error or standard output is not being read.

use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use environment::timeout;
use seachange::cli::connection::metrics_of;
use seachange::commands::serve::Ready;
use serde_json::Value;

use crate::binary::{CommandLine, program};

/// A generous timeout for a busy machine. Tests normally finish much sooner.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A node process that is killed on drop.
struct Node(Child);

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn serve(directory: &tempfile::TempDir, stdout: Stdio, stderr: Stdio) -> Node {
    let child = Command::new(program())
        .args([
            "serve",
            "--json",
            "--log-json",
            "--http",
            "127.0.0.1:0",
            "--peer",
            "127.0.0.1:0",
        ])
        .arg("--data")
        .arg(directory.path().join("data"))
        .stdout(stdout)
        .stderr(stderr)
        .spawn();
    Node(child.unwrap())
}

impl Node {
    fn http(&mut self) -> String {
        let mut line = String::new();
        let stdout = self.0.stdout.take().unwrap();
        BufReader::new(stdout).read_line(&mut line).unwrap();
        serde_json::from_str::<Ready>(&line).unwrap().http
    }

    async fn assert_stops_cleanly(mut self) {
        let environment = environment::real::environment();
        let killed = Command::new("sh")
            .args(["-c", &format!("kill -TERM {}", self.0.id())])
            .status();
        assert!(killed.unwrap().success());
        let ended = timeout(&environment, TIMEOUT, async {
            loop {
                match self.0.try_wait().unwrap() {
                    Some(status) => break status,
                    None => environment.sleep(Duration::from_millis(20)).await,
                }
            }
        });
        assert_eq!(ended.await.ok().and_then(|status| status.code()), Some(0));
    }
}

/// Fills the socket's buffer, so that any further write blocks.
fn full(mut writer: UnixStream) -> Stdio {
    writer.set_nonblocking(true).unwrap();
    let error = loop {
        if let Err(error) = writer.write_all(&[b'x'; 64]) {
            break error;
        }
    };
    assert_eq!(error.kind(), ErrorKind::WouldBlock);
    writer.set_nonblocking(false).unwrap();
    OwnedFd::from(writer).into()
}

#[tokio::test(flavor = "multi_thread")]
async fn blocked_stderr_does_not_stall_node() {
    let directory = tempfile::tempdir().unwrap();
    let (reader, writer) = UnixStream::pair().unwrap();
    let mut node = serve(&directory, Stdio::piped(), full(writer));
    let line = CommandLine::at(node.http());
    line.install("ledger-1");
    line.ok(&["send", "ledger", "open", r#"{"id":"ada","owner":"Ada","balance":1}"#]);
    node.assert_stops_cleanly().await;
    drop(reader);
}

#[tokio::test(flavor = "multi_thread")]
async fn closed_stderr_counts_dropped_lines() {
    let directory = tempfile::tempdir().unwrap();
    let (_, writer) = UnixStream::pair().unwrap();
    let mut node = serve(&directory, Stdio::piped(), OwnedFd::from(writer).into());
    let http = node.http();
    let line = CommandLine::at(http.clone());
    line.install("ledger-1");
    line.ok(&["send", "ledger", "open", r#"{"id":"ada","owner":"Ada","balance":1}"#]);
    let page = metrics_of(&http, &environment::real::environment()).await.unwrap();
    let dropped = page
        .lines()
        .find_map(|line| line.strip_prefix("seachange_log_lines_dropped_total "));
    assert_ne!(dropped.unwrap(), "0");
    node.assert_stops_cleanly().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn closed_stdout_logs_listening_addresses() {
    let directory = tempfile::tempdir().unwrap();
    let (_, writer) = UnixStream::pair().unwrap();
    let mut node = serve(&directory, OwnedFd::from(writer).into(), Stdio::piped());
    let mut log = BufReader::new(node.0.stderr.take().unwrap()).lines();
    let logged = log.find_map(|line| {
        let line: Value = serde_json::from_str(&line.unwrap()).unwrap();
        let http = line["fields"]["http"].as_str().filter(|_| line["level"] == "WARN");
        http.map(str::to_owned)
    });
    CommandLine::at(logged.unwrap()).install("ledger-1");
    node.assert_stops_cleanly().await;
}
