//! Minimizes a failing script by removing statements and clients for as long as the same oracle still fails.

use crate::explore::run_isolated;
use crate::script::Script;

/// Returns the shortest script found that fails the same oracle as `script`, or `None` if `script` passes.
pub fn shrink(script: &Script, on_progress: impl Fn(&Script)) -> Option<Script> {
    let oracle = failure(script)?;
    let fails = |candidate: &Script| failure(candidate).as_deref() == Some(oracle.as_str());
    let mut best = script.clone();
    // Try to remove ever smaller chunks: halves, then quarters, down to single statements.
    let mut chunk_len = best.statements.len();
    while chunk_len > 0 {
        let mut from = 0;
        while from < best.statements.len() {
            let mut candidate = best.clone();
            let to = (from + chunk_len).min(candidate.statements.len());
            candidate.statements.drain(from..to);
            if fails(&candidate) {
                best = candidate;
                on_progress(&best);
            } else {
                from = to;
            }
        }
        chunk_len /= 2;
    }
    while best.clients > 1 {
        let fewer = Script {
            clients: best.clients - 1,
            ..best.clone()
        };
        if !fails(&fewer) {
            break;
        }
        best = fewer;
    }
    best.comments.push(format!(" Fails: {oracle}."));
    Some(best)
}

/// Runs the script and returns the name of the oracle that fails, if any.
fn failure(script: &Script) -> Option<String> {
    match run_isolated(script, false) {
        Ok(report) => report.violation.map(|violation| violation.oracle.to_owned()),
        Err(_) => Some("the simulator".to_owned()),
    }
}
