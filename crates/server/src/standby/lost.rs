//! The export of a node's lost entries as NDJSON. Its last line is a summary that says whether it is complete.

use std::io;

use machine::Index;
use machine::standby::Supersession;
use node::replay::{Fork, LostEntries};
use serde_json::json;

use super::line::Line;
pub use super::records::Counts;
use super::records::Records;

/// The result of an export.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Summary {
    /// The last entry that is not lost.
    pub after: Index,
    /// The last entry of the node's log.
    pub last: Index,
    pub counts: Counts,
    /// The code and description of each omission. The export is complete if there is none.
    pub gaps: Vec<(&'static str, String)>,
}

/// Returns the point after which a superseded node's entries are lost.
#[must_use]
pub fn fork_of(notice: &Supersession) -> Fork {
    Fork {
        index: notice.held,
        term: Some(notice.held_term),
    }
}

/// Passes each line of the export to `write`, without its line break. This call blocks.
///
/// # Errors
/// Returns the first error of `write`.
pub fn export(mut entries: LostEntries, write: &mut dyn FnMut(&str) -> io::Result<()>) -> io::Result<Summary> {
    let (mut counts, mut gaps) = (Counts::default(), Vec::new());
    for lost in &mut entries {
        let records = Records::of(&lost, &mut counts);
        gaps.extend((records.problem).map(|problem| ("damaged", format!("entry {}: {problem}", lost.index))));
        records.lines.into_iter().try_for_each(|line| write(&line.finish()))?;
    }
    gaps.extend(entries.gaps().iter().map(|gap| (gap.code(), gap.to_string())));
    let (last, last_term) = entries.last_entry();
    let described = gaps
        .iter()
        .map(|(code, detail)| json!({"code": code, "detail": detail}));
    let summary = Line::new("summary")
        .with("complete", gaps.is_empty())
        .with("node", entries.node().0)
        .with("after", entries.after().0)
        .with("last_committed", entries.committed().0)
        .with("last", last.0)
        .with("last_term", last_term.0)
        .with("commands", counts.commands)
        .with("calls", counts.calls)
        .with("kafka_records", counts.kafka_records)
        .with("administration", counts.administration)
        .with("gaps", Vec::from_iter(described));
    write(&summary.finish())?;
    Ok(Summary {
        after: entries.after(),
        last,
        counts,
        gaps,
    })
}
