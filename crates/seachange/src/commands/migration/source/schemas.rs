//! Checks the rows of a file against the row schemas of the active version, for a dry run.

use std::collections::BTreeMap;

use machine::{Feature, RowSchema};

use super::super::export::line::Line;
use super::file::InputFile;
use super::selection::Selection;
use super::target::Target;
use crate::cli::output;
use crate::commands::data::dry_run::DryRun;

/// Adds the rows that violate their table's schema to `found`. They are invalid if the cluster would reject them, and
/// cause a warning otherwise. Rows that pass through a command, a transform or a conversion are not checked.
pub(super) async fn check(
    target: &Target<'_>,
    file: &InputFile<'_>,
    selection: &Selection,
    found: &mut DryRun,
) -> anyhow::Result<()> {
    let schemas = fetch(target).await?;
    if schemas.is_empty() {
        return Ok(());
    }
    let is_enforced = target.admin.status().await?.level >= Feature::CheckedImports.level().0;
    let (shapes, mut lines) = (target.reader.shapes(), file.lines()?);
    let (mut suspects, mut first) = (0_u64, None);
    while let Some((position, line)) = lines.next_line()? {
        let Line::Row { table, row } = line else {
            continue;
        };
        let Some((table, row)) = selection.route(table, row) else {
            continue;
        };
        let is_converted = row.shape.is_some_and(|shape| shapes.get(&table) != Some(&shape));
        let Some(schema) = schemas.get(&table).filter(|_| !is_converted) else {
            continue;
        };
        let Some(reason) = row.document.as_deref().and_then(|document| schema.violation(document)) else {
            continue;
        };
        let (location, reason) = (lines.location(position), output::one_line(&reason));
        let error = format!("{location}: the row violates the schema of table {table}: {reason}");
        if is_enforced && !schema.is_approximate() {
            found.reject(error);
        } else {
            suspects += 1;
            first.get_or_insert(error);
        }
    }
    let count = output::grouped(suspects);
    let warning =
        |first: String| format!("{first} ({count} in total). The application may be unable to read such rows.");
    found.warnings.extend(first.map(warning));
    Ok(())
}

/// Returns the schemas of the tables that receive the file's documents unchanged.
async fn fetch(target: &Target<'_>) -> Result<BTreeMap<String, RowSchema>, client::Error> {
    let (admin, arguments) = (target.admin, target.arguments);
    if arguments.as_command.is_some() {
        return Ok(BTreeMap::new());
    }
    let Some(active) = admin.app(&arguments.app).await?.in_force else {
        return Ok(BTreeMap::new());
    };
    let mut declared = admin.internal_commands(&arguments.app).await?;
    let schemas = declared.row_schemas.remove(&active).unwrap_or_default().into_iter();
    let unchanged = schemas.filter(|(table, _)| arguments.transform.is_none() || !arguments.tables.contains(table));
    Ok(unchanged.map(|(table, text)| (table, RowSchema::new(text))).collect())
}
