//! Nodes must serve and stop normally even if their standard error or standard output is not being read.

use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Stdio;

use seachange::cli::connection::metrics_of;
use serde_json::Value;

use crate::binary::{CommandLine, program};
use crate::served::{self, NodeProcess};
use crate::wait::wait_until;

fn serve(directory: &tempfile::TempDir, stdout: Stdio, stderr: Stdio) -> NodeProcess {
    let mut command = served::serve(program(), &directory.path().join("data"), &["--json", "--log-json"]);
    NodeProcess::spawn(command.stdout(stdout).stderr(stderr))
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
    let node = serve(&directory, Stdio::piped(), full(writer)).until_ready();
    let line = CommandLine::at(node.http().to_owned());
    line.install("ledger-1");
    line.ok(&["send", "ledger", "open", r#"{"id":"ada","owner":"Ada","balance":1}"#]);
    assert!(node.terminate().await.success());
    drop(reader);
}

#[tokio::test(flavor = "multi_thread")]
async fn closed_stderr_counts_dropped_lines() {
    let directory = tempfile::tempdir().unwrap();
    let (_, writer) = UnixStream::pair().unwrap();
    let node = serve(&directory, Stdio::piped(), OwnedFd::from(writer).into()).until_ready();
    let http = node.http().to_owned();
    let line = CommandLine::at(http.clone());
    line.install("ledger-1");
    line.ok(&["send", "ledger", "open", r#"{"id":"ada","owner":"Ada","balance":1}"#]);
    // Another thread writes the log, and counts the lines that it could not write.
    let environment = environment::real::environment();
    wait_until(&environment, async || {
        let page = metrics_of(&http, &environment).await.unwrap();
        let dropped = page
            .lines()
            .find_map(|line| line.strip_prefix("seachange_log_lines_dropped_total "));
        dropped.unwrap() != "0"
    })
    .await;
    assert!(node.terminate().await.success());
}

#[tokio::test(flavor = "multi_thread")]
async fn closed_stdout_logs_listening_addresses() {
    let directory = tempfile::tempdir().unwrap();
    let (_, writer) = UnixStream::pair().unwrap();
    let mut node = serve(&directory, OwnedFd::from(writer).into(), Stdio::piped());
    let mut log = BufReader::new(node.process.stderr.take().unwrap()).lines();
    let logged = log.find_map(|line| {
        let line: Value = serde_json::from_str(&line.unwrap()).unwrap();
        let http = line["fields"]["http"].as_str().filter(|_| line["level"] == "WARN");
        http.map(str::to_owned)
    });
    CommandLine::at(logged.unwrap()).install("ledger-1");
    assert!(node.terminate().await.success());
}
