//! Asks the cluster which rows of a file an import would reject.

use client::wire::{Code, ImportDryRunRequest};
use host::transform::Builtin;
use machine::TRANSFORM;

use super::super::export::line::Line;
use super::file::InputFile;
use super::selection::Selection;
use super::target::Target;
use super::upload::{BATCH_BYTES, encoded_bytes};
use crate::cli::output;
use crate::commands::data::dry_run::DryRun;

/// The rows of the next request, and their locations in the file.
#[derive(Default)]
struct Batch {
    request: ImportDryRunRequest,
    locations: Vec<String>,
    bytes: usize,
}

/// Adds the rows that the cluster would reject to `found`.
pub(super) async fn check(
    target: &Target<'_>,
    file: &InputFile<'_>,
    selection: &Selection,
    found: &mut DryRun,
) -> anyhow::Result<()> {
    if let Some(reason) = obstacle(target).await? {
        output::progress(format!("note: the cluster has not checked the rows, because {reason}"));
        return Ok(());
    }
    let builtin = missing_transform(target).await?;
    let (mut batch, mut lines, plan) = (Batch::default(), file.lines()?, target.plan());
    batch.request.application = plan.application;
    while let Some((position, line)) = lines.next_line()? {
        let Line::Row { table, row } = line else {
            continue;
        };
        let Some((table, mut row)) = selection.route(table, row) else {
            continue;
        };
        let spec = plan.tables.iter().find(|spec| spec.from == table);
        let (mut program, location) = (spec.and_then(|it| it.program.as_ref()), lines.location(position));
        if let Some(builtin) = &builtin
            && let Some((program, document)) = program.take().zip(row.document.as_ref())
        {
            match builtin.run(program, &row.key, document) {
                Ok(output) => (row.document, row.shape) = (output.map(Into::into), None),
                Err(reason) => {
                    found.reject(format!("{location}: {}", output::one_line(&reason)));
                    continue;
                }
            }
        }
        let is_full =
            batch.locations.len() == ImportDryRunRequest::ROWS_MAX || batch.bytes + encoded_bytes(&row) > BATCH_BYTES;
        if is_full || table != batch.request.table {
            batch.send(target, found).await?;
            (batch.request.program, batch.request.table) = (program.cloned(), table);
        }
        batch.bytes += encoded_bytes(&row);
        batch.request.rows.push(row);
        batch.locations.push(location.to_string());
    }
    batch.send(target, found).await
}

/// Returns the module that runs the import's program, if no earlier import has installed it in the cluster.
async fn missing_transform(target: &Target<'_>) -> anyhow::Result<Option<Builtin>> {
    let mut installed = target.admin.apps().await?.apps.into_iter();
    if target.arguments.transform.is_none() || installed.any(|it| it.name == TRANSFORM && it.in_force.is_some()) {
        return Ok(None);
    }
    Builtin::load().map(Some).map_err(anyhow::Error::msg)
}

/// Returns the reason why the cluster cannot check the rows, if there is one.
async fn obstacle(target: &Target<'_>) -> anyhow::Result<Option<&'static str>> {
    let (admin, arguments) = (target.admin, target.arguments);
    if arguments.as_command.is_some() {
        return Ok(Some("a dry run sends no commands"));
    }
    // A node that has the route rejects this request with another code.
    let probe = admin.check_import(&ImportDryRunRequest::default()).await;
    Ok(match probe.map_err(|error| error.code()) {
        Err(Code::NotFound) => Some("its release has no such check"),
        Err(Code::PermissionDenied) => Some("that requires the right `operate`"),
        Ok(_) | Err(_) => None,
    })
}

impl Batch {
    async fn send(&mut self, target: &Target<'_>, found: &mut DryRun) -> anyhow::Result<()> {
        if self.locations.is_empty() {
            return Ok(());
        }
        let errors = target.admin.check_import(&self.request).await?.errors;
        for (location, error) in self.locations.drain(..).zip(errors) {
            if let Some(reason) = error {
                found.reject(format!("{location}: {}", output::one_line(&reason)));
            }
        }
        self.request.rows.clear();
        self.bytes = 0;
        Ok(())
    }
}
