use anyhow::ensure;

/// Phrases that must not appear in any node's log. No fault in this test corrupts written data, so any corruption that
/// a node finds is its own bug.
const FORBIDDEN: [&str; 4] = [
    "panicked at",
    "is damaged",
    "rebuilding this node's data",
    "stopped by itself",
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
    assert!(check_log("a", "INFO serving\nWARN a peer does not answer\n").is_ok());
    for line in [
        "thread 'main' panicked at src/x.rs",
        "ERROR this node's data is damaged: it stops",
    ] {
        let log = format!("INFO serving\n{line}\n");
        assert!(check_log("a", &log).is_err_and(|error| error.to_string().contains(line)));
    }
}
