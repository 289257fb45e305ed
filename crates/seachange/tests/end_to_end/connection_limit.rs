//! The commands that the runbooks recommend, while clients occupy every ordinary connection of every node.

use std::process::Command;

use environment::{Environment, Stream};
use tokio::io::AsyncWriteExt;

use crate::binary::{CommandLine, CommandOutput, app, program, run, start_cluster};
use crate::wait::poll;

const FILES_MAX: usize = 256;
/// The number of ordinary slots under [`FILES_MAX`].
const SLOTS: usize = 64;

/// Occupies a node's ordinary slots with watches, which have no idle timeout. Further watches wait for a slot.
async fn fill(environment: &Environment, address: &str) -> Vec<Box<dyn Stream>> {
    let mut held = Vec::new();
    for _ in 0..SLOTS + 4 {
        let mut stream = environment.network.connect(address).await.unwrap();
        stream
            .write_all(b"GET /v1/watch HTTP/1.1\r\nhost: localhost\r\n\r\n")
            .await
            .unwrap();
        held.push(stream);
    }
    held
}

/// Repeats a command while it is refused because a voter has missed the leader's probe, as one on a busy machine can.
async fn once_voters_respond(line: &CommandLine, environment: &Environment, command: &str) -> CommandOutput {
    poll(environment, async || match line.run(&words(command)) {
        output if output.err.contains("(members_degrade)") => Err(format!("{output:?}")),
        output => Ok(output),
    })
    .await
}

fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn runbook_commands_work_through_a_follower() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    let limited = path("limited");
    let script = format!(
        "#!/bin/sh\nulimit -n {FILES_MAX} && exec '{}' \"$@\"\n",
        program().display()
    );
    // A file that this process has opened for writing cannot be executed while another thread forks.
    let write = ["-c", "printf %s \"$1\" > \"$0\" && chmod +x \"$0\"", &limited, &script];
    assert_eq!(run(Command::new("sh").args(write)).code, 0);
    let environment = environment::real::environment();
    let cluster = start_cluster(limited.as_ref(), 3, &[], &environment).await;
    let leader = cluster.leader().await.unwrap();
    let [follower, other] = [1, 2].map(|step| &cluster.nodes()[(leader + step) % 3]);
    let line = CommandLine::at(follower.http().to_owned());
    line.install("ledger-1");
    line.ok(&["send", "ledger", "open", r#"{"id":"ada","owner":"Ada","balance":1}"#]);
    let mut held = Vec::new();
    for node in cluster.nodes() {
        held.push(fill(&environment, node.http()).await);
    }

    let token = path("token");
    line.ok(&[
        "access",
        "bootstrap",
        "--data",
        &follower.data().display().to_string(),
        "--write",
        &token,
    ]);
    let created = line.json(&["token", "create", "--role", "reader", "--token-file", &token]);
    line.ok(&[
        "token",
        "revoke",
        created["id"].as_str().unwrap(),
        "--token-file",
        &token,
    ]);
    line.ok(&["admission", "admit", "d", "--token-file", &token]);
    line.ok(&["app", "upgrade", "ledger", &app("ledger-2").display().to_string()]);
    line.ok(&["backup", "--to", &path("backup")]);
    let change = line.last_change().id;
    for command in [
        "settings set principal-requests 2000",
        "members list",
        "entry skipped",
        "call resume",
        "verify",
        "migrate export --app ledger",
        "stream trim ledger.transfers --before 0",
        &format!("change show {change}"),
        &format!("change revert {change}"),
    ] {
        line.ok(&words(command));
    }
    for command in ["drain", "remove --allow-degraded"] {
        let output = once_voters_respond(&line, &environment, &format!("members {command} {}", other.name())).await;
        assert_eq!(output.code, 0, "{output:?}{}", cluster.log_ends());
    }
    // These have nothing to act on. A refusal shows that the cluster has handled them.
    for command in [
        "entry skip 1 --reason none",
        "migrate forget 0000000000000001",
        "migrate resume 1",
        "migrate compare 1",
        "migrate finalize",
        "change proceed-without 1 a",
    ] {
        let result = line.run(&words(command));
        assert_eq!(result.code, 1, "{command}: {result:?}");
    }
    line.ok(&["members", "transfer-leadership", follower.name()]);
    let read = line.run(&words("get ledger accounts ada --timeout 1"));
    assert_ne!(read.code, 0, "the nodes should still be at their limit");
}
