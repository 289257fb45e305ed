//! Warnings about an application's stored rows. They need the operator's attention, but do not affect the cluster's
//! health.

use client::wire::ApplicationInfo;

use crate::cli::output::{grouped, one_line};

/// A problem that affects some of an application's stored rows.
pub(in crate::commands) struct Warning {
    pub summary: String,
    /// Examples of the affected rows, one per line.
    pub samples: Vec<String>,
}

/// Returns the duplicates in active unique indexes, and the rows that a revert would restore only in part.
pub(in crate::commands) fn of(app: &ApplicationInfo) -> Vec<Warning> {
    let lines = |samples: &[String]| samples.iter().map(|sample| one_line(sample).to_string()).collect();
    let indexes = app.indexes.iter().filter(|it| it.change.is_none() && it.duplicates > 0);
    let duplicates = indexes.map(|index| Warning {
        summary: format!(
            "unique index {} of table {} contains duplicates (rows to change or delete: {})",
            index.name,
            index.table,
            grouped(index.duplicates)
        ),
        samples: lines(&index.samples),
    });
    let moves = app.moves.iter().filter(|one| one.switched && one.failed > 0);
    let partial = moves.map(|one| Warning {
        summary: format!(
            "reverting change {} would restore partial documents in table {} (rows without a part in table {}: {})",
            one.change,
            one.from,
            one.to,
            grouped(one.failed)
        ),
        samples: lines(&one.samples),
    });
    duplicates.chain(partial).collect()
}
