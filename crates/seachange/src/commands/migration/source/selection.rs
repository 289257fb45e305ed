//! Validates a whole import file, and decides which of its rows go to which table.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use client::wire::{CollectionRules, ImportRow};
use machine::limits::KEY_BYTES_MAX;

use super::super::StartArguments;
use super::super::export::documents::{self, CHUNKS, HISTORY};
use super::super::export::line::{Line, quoted};
use crate::commands::data::dry_run::DryRun;

use super::file::InputFile;
use super::target::has_collections;
use crate::cli::exit::CliError;
use crate::cli::output;

/// The part of a file that is imported.
pub(super) struct Selection {
    /// The one table that is imported, if `--table` was given.
    only: Option<OneTable>,
    tables: BTreeSet<String>,
    rules: BTreeMap<String, CollectionRules>,
}

struct OneTable {
    /// The table's name in the file.
    from: String,
    to: String,
    /// If the table is a collection, the files of its documents and versions.
    uploads: Option<BTreeSet<String>>,
}

/// The contents of a file.
#[derive(Default)]
struct Contents {
    /// For each table, the position of each key.
    keys: BTreeMap<String, BTreeMap<Bytes, u64>>,
    rules: BTreeMap<String, CollectionRules>,
    /// For each collection, the files that it refers to.
    uploads: BTreeMap<String, BTreeSet<String>>,
    /// For each table, the number of repeated keys and a description of the first one.
    duplicates: BTreeMap<String, (u64, String)>,
}

impl Contents {
    fn read(file: &InputFile<'_>, arguments: &StartArguments, found: &mut DryRun) -> Result<Contents, CliError> {
        let (mut contents, mut lines) = (Contents::default(), file.lines()?);
        while let Some((position, line)) = lines.next_line()? {
            let (table, row) = match line {
                Line::Row { table, row } => (table.or_else(|| arguments.tables.first().cloned()), row),
                Line::Collection(collection) => {
                    contents.keys.entry(collection.name.clone()).or_default();
                    contents.rules.insert(collection.name, collection.rules);
                    continue;
                }
            };
            let Some(table) = table else {
                let what = format!("{} of {} does not name a table", lines.location(position), file.name());
                return Err(CliError::failed(what, "Specify the target table with --table."));
            };
            if arguments.as_command.is_none() && !(1..=KEY_BYTES_MAX).contains(&row.key.len()) {
                let (location, bytes) = (lines.location(position), row.key.len());
                let what = format!("the key in {location} of {} has {bytes} bytes", file.name());
                return Err(CliError::failed(
                    what,
                    format!("A key must have 1 to {KEY_BYTES_MAX} bytes."),
                ));
            }
            found.add(row.document.as_ref().unwrap_or(&row.key));
            if has_collections(arguments) {
                contents.add_file_of(&table, &row);
            }
            let keys = contents.keys.entry(table.clone()).or_default();
            if let Some(first) = keys.insert(row.key.clone(), position) {
                let describe = || {
                    let (first, second) = (lines.location(first), lines.location(position));
                    (0, format!("{} in {first} and {second}", quoted(&row.key)))
                };
                contents.duplicates.entry(table).or_insert_with(describe).0 += 1;
            }
        }
        found.warnings.extend(lines.warnings());
        Ok(contents)
    }

    fn add_file_of(&mut self, table: &str, row: &ImportRow) {
        let collection = match table {
            CHUNKS => None,
            HISTORY => documents::split_key(&row.key).map(|(collection, _)| collection),
            collection => Some(collection),
        };
        if let Some((collection, file)) = collection.zip(documents::file_of(row)) {
            let uploads = self.uploads.entry(collection.to_owned()).or_default();
            uploads.insert(file.upload);
        }
    }

    /// Chooses the table of the file that is imported into `to`: the only one, or else the one with that name.
    fn choose(&mut self, to: &str, is_collection: bool) -> Result<OneTable, CliError> {
        let names = self.keys.keys().map(String::as_str);
        let names: Vec<&str> = names
            .filter(|name| !is_collection || !documents::is_internal(name))
            .collect();
        let from = match names[..] {
            [] => to,
            [only] => only,
            _ => {
                let list = output::one_line(&names.join(", ")).into_owned();
                if !names.contains(&to) {
                    let what = format!("the file has several tables ({list}), and none is named {to}");
                    let remedy = "Omit --table to import all of them, or specify one of them.";
                    return Err(CliError::failed(what, remedy));
                }
                output::progress(format!("importing only {to} of the file's tables ({list})"));
                to
            }
        };
        Ok(OneTable {
            from: from.to_owned(),
            to: to.to_owned(),
            uploads: is_collection.then(|| self.uploads.remove(from).unwrap_or_default()),
        })
    }

    fn warn_of_duplicates(&self, only: Option<&OneTable>, found: &mut DryRun) {
        let tables = self.duplicates.iter();
        for (table, (count, first)) in tables.filter(|(table, _)| only.is_none_or(|only| only.from == **table)) {
            let (table, count) = (output::one_line(table), output::grouped(*count));
            found.warnings.push(format!(
                "the file has the key {first} (repeated keys in {table}: {count}); the rows are imported in \
                 order, so the last one with each key remains"
            ));
        }
    }
}

impl Selection {
    /// Reads the whole file. Fails if any line is invalid.
    pub fn of(file: &InputFile<'_>, arguments: &StartArguments, found: &mut DryRun) -> Result<Selection, CliError> {
        let mut contents = Contents::read(file, arguments, found)?;

        if contents.keys.is_empty() && arguments.import.prune {
            let what = format!("{} has no rows, so --prune would delete every row", file.name());
            return Err(CliError::failed(what, "Check the program that wrote the file."));
        }
        let Some(to) = arguments.tables.first() else {
            contents.warn_of_duplicates(None, found);
            return Ok(Selection {
                only: None,
                tables: contents.keys.into_keys().collect(),
                rules: contents.rules,
            });
        };
        let is_collection = has_collections(arguments) && !documents::is_internal(to);
        let only = contents.choose(to, is_collection)?;
        contents.warn_of_duplicates(Some(&only), found);
        let internal = contents.keys.into_keys();
        let internal = internal.filter(|table| is_collection && documents::is_internal(table));
        let rules = contents.rules.remove(&only.from).map(|rules| (to.clone(), rules));
        Ok(Selection {
            tables: internal.chain([to.clone()]).collect(),
            rules: rules.into_iter().collect(),
            only: Some(only),
        })
    }

    /// Returns the tables that receive rows.
    pub fn tables(&self) -> &BTreeSet<String> {
        &self.tables
    }

    /// Returns the rules that the file has for the target collections.
    pub fn rules(&self) -> &BTreeMap<String, CollectionRules> {
        &self.rules
    }

    /// Returns the target table and the row to write to it, or `None` if the row is not selected.
    pub fn route(&self, table: Option<String>, mut row: ImportRow) -> Option<(String, ImportRow)> {
        let Some(OneTable { from, to, uploads }) = &self.only else {
            return Some((table?, row));
        };
        let table = table.unwrap_or_else(|| to.clone());
        if uploads.is_some() && from != to && table != CHUNKS {
            documents::move_file(&mut row, to);
        }
        if table == *from {
            return Some((to.clone(), row));
        }
        let (uploads, (owner, rest)) = (uploads.as_ref()?, documents::split_key(&row.key)?);
        let prefix = match table.as_str() {
            HISTORY if owner == from => documents::history_prefix(to),
            CHUNKS if uploads.contains(owner) && from == to => documents::chunk_prefix(owner),
            CHUNKS if uploads.contains(owner) => documents::chunk_prefix(&documents::upload_in(to, owner)),
            _ => return None,
        };
        row.key = [prefix.as_bytes(), rest].concat().into();
        Some((table, row))
    }
}
