//! `--prune`: deletes the rows of the imported tables that the source lacks.

use std::collections::{BTreeMap, BTreeSet};

use client::wire::{CollectionRules, ImportRow};

use super::super::export::documents::{self, CHUNKS, HISTORY};
use super::Keys;
use super::target::{Target, has_collections};
use super::upload::Uploader;
use crate::cli::output;

/// The deletions that follow an import.
pub(super) struct Pruner<'a> {
    target: &'a Target<'a>,
    ranges: Vec<Range>,
    /// The files that the collections referred to before the import.
    earlier_uploads: BTreeSet<String>,
}

/// The rows of a table whose keys have a prefix.
struct Range {
    table: String,
    prefix: String,
    /// Whether the source describes these rows. If not, they are read only to find the files that are still in use.
    is_pruned: bool,
}

impl<'a> Pruner<'a> {
    /// Returns `None` without `--prune`. The collections in `exported` come from an export, which includes their
    /// earlier versions.
    pub async fn prepare(
        target: &'a Target<'a>,
        exported: &BTreeMap<String, CollectionRules>,
    ) -> anyhow::Result<Option<Pruner<'a>>> {
        if !target.arguments.import.prune {
            return Ok(None);
        }
        let has_collections = has_collections(target.arguments);
        let is_own = |table: &str| !has_collections || !documents::is_internal(table);
        let mut ranges = Vec::new();
        for table in target.tables.iter().filter(|table| is_own(table)) {
            ranges.push(Range {
                table: table.clone(),
                prefix: String::new(),
                is_pruned: true,
            });
            ranges.extend(has_collections.then(|| Range {
                table: HISTORY.to_owned(),
                prefix: documents::history_prefix(table),
                is_pruned: exported.contains_key(table),
            }));
        }
        let absent = target.reader.tables();
        let absent: Vec<&str> = absent
            .filter(|table| is_own(table) && !target.tables.contains(*table))
            .collect();
        if target.arguments.tables.is_empty() && !absent.is_empty() {
            let absent = absent.join(", ");
            output::progress(format!(
                "warning: --prune leaves the tables unchanged that the file lacks: {absent}"
            ));
        }
        let mut earlier_uploads = BTreeSet::new();
        for range in ranges.iter().filter(|_| has_collections) {
            let mut pages = target.reader.pages(&range.table, &range.prefix);
            while let Some(rows) = pages.next().await? {
                earlier_uploads.extend(rows.iter().filter_map(documents::file_of).map(|file| file.upload));
            }
        }
        Ok(Some(Pruner {
            target,
            ranges,
            earlier_uploads,
        }))
    }

    /// Deletes the rows that are not among `keys`, and then the files that are no longer in use. Call this only after
    /// the whole source has been read.
    pub async fn run(&self, keys: &Keys, uploader: &mut Uploader<'_>) -> anyhow::Result<()> {
        // No row is deleted unless the cluster has accepted every imported row.
        uploader.flush().await?;
        let mut unused = self.earlier_uploads.clone();
        for range in &self.ranges {
            let present = keys.get(&range.table);
            let mut pages = self.target.reader.pages(&range.table, &range.prefix);
            while let Some(rows) = pages.next().await? {
                uploader.check_stop()?;
                for row in rows {
                    if range.is_pruned && !present.is_some_and(|present| present.contains(&row.key)) {
                        uploader.push(&range.table, ImportRow::new(row.key, None)).await?;
                    } else if !unused.is_empty()
                        && let Some(file) = documents::file_of(&row)
                    {
                        unused.remove(&file.upload);
                    }
                }
            }
        }
        for upload in unused {
            let mut pages = self.target.reader.pages(CHUNKS, &documents::chunk_prefix(&upload));
            while let Some(chunks) = pages.next().await? {
                for chunk in chunks {
                    uploader.push(CHUNKS, ImportRow::new(chunk.key, None)).await?;
                }
            }
        }
        uploader.flush().await
    }
}
