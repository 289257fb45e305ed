use anyhow::ensure;
use node::log_code;

/// The standard panic message, and the codes that must not appear in any node's log. No fault in this test corrupts
/// written data, so any corruption that a node finds is its own bug. `Node::check_running` detects unexpected exits.
const FORBIDDEN: [&str; 6] = [
    "panicked at",
    log_code::DATA_DAMAGED,
    log_code::LOG_DAMAGED,
    log_code::SNAPSHOT_DAMAGED,
    log_code::REBUILD_STARTED,
    log_code::ENTRY_FAILED,
];

/// Fails if the log reports a problem that the injected faults cannot explain.
pub fn check_log(name: &str, log: &str) -> anyhow::Result<()> {
    let bad = log
        .lines()
        .find(|line| FORBIDDEN.iter().any(|word| line.contains(word)));
    ensure!(bad.is_none(), "node {name} logged: {}", bad.unwrap_or_default());
    Ok(())
}

#[test]
fn panics_and_corruption_are_detected() {
    assert!(check_log("a", "INFO serving\nWARN peer is not responding\n").is_ok());
    for line in [
        "thread 'main' panicked at src/x.rs",
        r#"ERROR stopping code="data_damaged""#,
    ] {
        let log = format!("INFO serving\n{line}\n");
        assert!(check_log("a", &log).is_err_and(|error| error.to_string().contains(line)));
    }
}
