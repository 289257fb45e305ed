use client::wire::{ChangeRecord, RehearsalRecord, Stage};

use crate::cli::output;
use crate::cli::style::Highlight;

/// Colours a piece of text.
pub(super) type Paint = fn(&str, Highlight) -> String;

/// Width of a progress bar, in characters.
const BAR_CELLS: usize = 20;

/// Returns the lines of the status panel: the change's stages, node readiness, blockers, confirmation deadline and
/// available commands.
pub(super) fn lines(record: &ChangeRecord, now_ms: u64, paint: Paint) -> Vec<String> {
    if record.stage.is_final() {
        return Vec::new();
    }
    let mut lines = vec![String::new(), stages(record.stage, paint)];
    let before_switch = matches!(record.stage, Stage::Preparing | Stage::Ready);
    if before_switch {
        lines.push(nodes(record));
        lines.extend(record.rehearsal.as_ref().map(rehearsed));
    }
    for blocker in &record.blockers {
        lines.push(format!("  waits  {}", paint(&blocker.what, Highlight::Notable)));
    }
    if let Some(by) = record.confirm_by_ms.filter(|_| record.stage == Stage::Switched) {
        let left = output::time_left(by, now_ms).to_string();
        lines.push(format!(
            "  reverts automatically in {}, unless confirmed: seachange change confirm {}",
            paint(&left, Highlight::Notable),
            record.id
        ));
    }
    if record.reverts_on_trap && record.stage == Stage::Switched {
        lines.push("  reverts automatically at the first command on which only the new version traps".to_owned());
    }
    if let Some((count, max)) = record.refusals.zip(record.refusals_max) {
        lines.push(format!(
            "  {count} of {max} commands refused that the old version would have applied"
        ));
    }
    lines.push(if before_switch {
        format!("  abort: seachange change abort {}", record.id)
    } else {
        format!(
            "  revert: seachange change revert {id}    make permanent: seachange change finalize {id}",
            id = record.id
        )
    });
    lines
}

/// Formats all stages on one line, highlighting the current one.
fn stages(stage: Stage, paint: Paint) -> String {
    let all = [Stage::Preparing, Stage::Ready, Stage::Switched, Stage::Finalized];
    let shown = all.map(|one| {
        if one == stage {
            paint(&format!("[{one}]"), Highlight::Good)
        } else {
            one.to_string()
        }
    });
    format!("  {}", shown.join(" > "))
}

/// Formats the number and the names of the nodes that are ready.
fn nodes(record: &ChangeRecord) -> String {
    let ready = record.readiness.iter().filter(|node| node.ready);
    let ready: Vec<&str> = ready.map(|node| node.name.as_str()).collect();
    let missing = record.blockers.iter().filter(|blocker| blocker.node.is_some()).count();
    let total = ready.len() + missing;
    let bar = bar(ready.len() as u64, total as u64);
    let names = if ready.is_empty() {
        String::new()
    } else {
        format!(": {}", ready.join(", "))
    };
    format!("  {bar} {} of {total} nodes ready{names}", ready.len())
}

fn bar(done: u64, total: u64) -> String {
    let cells = (BAR_CELLS as u64)
        .saturating_mul(done.min(total))
        .checked_div(total)
        .unwrap_or(0) as usize;
    format!("[{}{}]", "#".repeat(cells), "-".repeat(BAR_CELLS - cells))
}

/// Formats the progress of a rehearsal. The bar shows the command count or the duration, whichever is further from its
/// target.
fn rehearsed(rehearsal: &RehearsalRecord) -> String {
    let commands = rehearsal.asked.commands.map(|target| (rehearsal.commands, target));
    let time = rehearsal.asked.for_ms.map(|target| (rehearsal.lasted_ms, target));
    let permille = |(done, target): &(u64, u64)| done.saturating_mul(1000).checked_div(*target).unwrap_or(1000);
    let (done, target) = commands.into_iter().chain(time).min_by_key(permille).unwrap_or((1, 1));
    let nodes = if rehearsal.nodes.is_empty() {
        String::new()
    } else {
        format!(" on {}", rehearsal.nodes.join(", "))
    };
    format!(
        "  {} {} commands rehearsed{nodes}: {} unexpected differences, {} expected",
        bar(done, target),
        output::grouped(rehearsal.commands),
        output::grouped(rehearsal.differed),
        output::grouped(rehearsal.expected),
    )
}

#[cfg(test)]
mod tests {
    use client::wire::{Blocker, ChangeKind, NodeReadiness};

    use super::*;

    fn plain(text: &str, _: Highlight) -> String {
        text.to_owned()
    }

    fn record(stage: Stage) -> ChangeRecord {
        let ready = |node: u64, name: &str| NodeReadiness {
            node,
            name: name.into(),
            ready: true,
            instrumented: None,
            reason: None,
        };
        ChangeRecord {
            id: 15,
            kind: ChangeKind::Application,
            application: "ledger".into(),
            from: Some(1),
            to: 2,
            stage,
            finalize: false,
            switch_index: None,
            reverts_on_trap: true,
            confirm_by_ms: Some(600_000),
            refusals: None,
            refusals_max: None,
            reverted: None,
            rehearsal: None,
            verified: Vec::new(),
            readiness: vec![ready(1, "one"), ready(2, "two")],
            blockers: Vec::new(),
            history: Vec::new(),
        }
    }

    #[test]
    fn panel_shows_readiness_and_blockers_before_switch() {
        let mut record = record(Stage::Preparing);
        record.blockers.push(Blocker {
            node: Some(3),
            name: Some("three".into()),
            since_ms: 0,
            code: "report".into(),
            what: "three has not reported: start it".into(),
        });
        let shown = lines(&record, 0, plain);
        assert_eq!(
            shown[1..],
            [
                "  [preparing] > ready > switched > finalized",
                "  [#############-------] 2 of 3 nodes ready: one, two",
                "  waits  three has not reported: start it",
                "  abort: seachange change abort 15",
            ]
        );
    }

    #[test]
    fn panel_shows_countdown_and_commands_after_switch() {
        let shown = lines(&record(Stage::Switched), 68_000, plain);
        assert_eq!(
            shown[1..],
            [
                "  preparing > ready > [switched] > finalized",
                "  reverts automatically in 8m 52s, unless confirmed: seachange change confirm 15",
                "  reverts automatically at the first command on which only the new version traps",
                "  revert: seachange change revert 15    make permanent: seachange change finalize 15",
            ]
        );
    }

    #[test]
    fn panel_is_empty_for_ended_change() {
        for stage in [Stage::Finalized, Stage::Aborted, Stage::Reverted] {
            assert!(lines(&record(stage), 0, plain).is_empty());
        }
    }
}
