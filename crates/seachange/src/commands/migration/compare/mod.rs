//! `seachange migrate compare`: reports whether a migration's tables match in both clusters, and what is unverified.

mod keys;
mod verdict;

use std::collections::BTreeSet;

use client::Admin;
use client::wire::{
    MigrationStatus, MigrationTableRecord, MigrationVerdictState, Stage, TOPICS_APPLICATION, TableList, from_base64,
};
use environment::Environment;
use machine::log::codec::Codec;
use machine::migration::model::mapping::Mapping;
use machine::{Feature, Level, MigrationTable};

use self::keys::Side;
use super::remote::Remote;
use super::switch::wait_for_reverse_sync;
use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::output;

/// The comparison of one migration.
struct Comparison<'a> {
    /// The cluster that runs the migration.
    target: &'a Admin,
    source: &'a Admin,
    flags: &'a ClusterFlags,
    environment: &'a Environment,
}

/// The totals of comparing tables row by row.
#[derive(Default)]
struct Totals {
    tables: usize,
    rows: u64,
    different: usize,
    is_truncated: bool,
}

pub(super) async fn run(
    target: &Admin,
    migration: &MigrationStatus,
    flags: &ClusterFlags,
    remote: &Remote,
    environment: &Environment,
) -> anyhow::Result<()> {
    if migration.application == TOPICS_APPLICATION {
        return report_topics(migration, flags);
    }
    if migration.from.is_empty() {
        let what =
            "the rows are unverified: they came from a file or from etcd, and the cluster cannot read that source";
        let remedy = "Compare the source with the output of `seachange migrate export`.";
        return Err(CliError::failed(what, remedy).into());
    }
    let source = &remote.cluster(target, &migration.cluster, &migration.from).await?;
    let forward = Comparison {
        target,
        source,
        flags,
        environment,
    };
    let reverse = reverse_migrations(&forward, migration).await?;
    if reverse.is_empty() {
        return forward.run(migration.id).await;
    }
    let backward = Comparison {
        target: source,
        source: target,
        ..forward
    };
    report_one_way_tables(migration, &reverse);
    for id in reverse.iter().map(|back| back.id) {
        output::progress(format!(
            "This cluster has taken over, so its rows are compared through migration {id} of the other cluster."
        ));
        backward.run(id).await?;
    }
    Ok(())
}

/// Names the tables that `forward` filled, and that none of the `reverse` migrations reads.
fn report_one_way_tables(forward: &MigrationStatus, reverse: &[MigrationStatus]) {
    let mut tables: BTreeSet<&String> = forward.targets.iter().map(|target| &target.table).collect();
    // Only a verified migration lists its targets, and it omits the tables that are imported through a command.
    let unlisted = (forward.tables.iter()).filter(|table| forward.verdict.is_none() || table.command.is_some());
    tables.extend(unlisted.map(|table| &table.to));
    for table in reverse.iter().flat_map(|back| &back.tables) {
        tables.remove(&table.from);
    }
    for table in tables {
        let table = output::one_line(table);
        output::progress(format!(
            "unverified: table {table} is not replicated back, so it cannot be compared after the switch"
        ));
    }
}

/// Reports the state of a topic migration, which compares the digests whenever it has caught up.
fn report_topics(migration: &MigrationStatus, flags: &ClusterFlags) -> anyhow::Result<()> {
    let problem = match (&migration.trouble, migration.stage) {
        (Some(trouble), _) => output::one_line(trouble),
        (None, Stage::Ready | Stage::Finalized) if flags.json => return Ok(()),
        (None, Stage::Ready | Stage::Finalized) => {
            return output::line("The topics' offsets and digests matched when the migration last caught up.");
        }
        (None, _) => "the migration has not copied all records".into(),
    };
    let remedy = format!("See `seachange migrate show {}`.", migration.id);
    Err(CliError::failed(format!("the topics are unverified: {problem}"), remedy).into())
}

/// Returns the source's migrations that replicate the rows back, if `migration` ended in a switch that can be reverted.
async fn reverse_migrations(
    forward: &Comparison<'_>,
    migration: &MigrationStatus,
) -> anyhow::Result<Vec<MigrationStatus>> {
    if !migration.follow || migration.ended.is_none() {
        return Ok(Vec::new());
    }
    let takeovers = forward.target.takeovers().await?.takeovers;
    if !(takeovers.iter()).any(|one| one.stage == Stage::Switched && one.switch_index == migration.ended) {
        return Ok(Vec::new());
    }
    let own = forward.target.handover().await?.cluster;
    wait_for_reverse_sync(forward.source, &own, forward.environment).await?;
    let is_reverse = |back: &MigrationStatus| {
        let returns = |table: &MigrationTableRecord| migration.tables.iter().any(|forth| forth.from == table.to);
        let is_running = back.cluster == own && back.application == migration.application && !back.stage.is_final();
        is_running && back.tables.iter().any(returns)
    };
    let all = forward.source.list_migrations().await?.migrations;
    Ok(all.into_iter().filter(is_reverse).collect())
}

impl Comparison<'_> {
    async fn run(&self, id: u64) -> anyhow::Result<()> {
        let (details, is_current) = verdict::wait(self.target, self.source, id, self.environment).await?;
        let verdict = details.verdict.clone().unwrap_or_default();
        let (state, index) = (verdict.state, verdict.index.unwrap_or_default());
        if is_current && state == MigrationVerdictState::Equal {
            let has_own_rows = |table: &str| (details.targets.iter()).any(|it| it.table == table && it.target_only > 0);
            self.compare_rows(&details, has_own_rows).await?;
            return self.print(verdict::describe(&details, index));
        }
        if is_current {
            self.compare_rows(&details, |_| true).await?;
            let tables = output::one_line(&verdict.tables.join(", ")).into_owned();
            let what = format!("the rows or expiry times of {tables} differ as of source entry {index}");
            let remedy = format!("Run `seachange migrate resume {id} --resync` on the cluster that receives the rows.");
            return Err(CliError::failed(what, remedy).into());
        }
        let has_ended = details.stage.is_final();
        let was_equal = has_ended && state == MigrationVerdictState::Equal;
        if was_equal {
            output::progress(format!(
                "Migration {id} has ended. Its digests last matched at source entry {index}, and later \
                 changes to transformed tables are unverified."
            ));
        }
        if !has_ended && details.verdict.is_none() {
            self.explain_unverified(&details).await?;
        }
        let totals = self.compare_rows(&details, |_| true).await?;
        let (rows, count) = (output::grouped(totals.rows), totals.different);
        if totals.is_truncated {
            let what = format!("more than {} of the first {rows} rows differ", keys::DIFFERENT_MAX);
            let remedy =
                "Wait until the migration has copied all of them (`seachange migrate show`), and compare again.";
            return Err(CliError::failed(what, remedy).into());
        }
        if count > 0 {
            let remedy = "Start another migration to copy missing or outdated rows; delete the rows that exist only in this \
                 cluster.";
            return Err(CliError::failed(format!("{count} of {rows} rows differ"), remedy).into());
        }
        if !has_ended && super::show::is_stuck(&details) {
            let what =
                format!("the comparison is incomplete: migration {id} is blocked by a row that cannot be imported");
            return Err(CliError::failed(what, format!("See `seachange migrate show {id}`.")).into());
        }
        if totals.tables == 0 && was_equal {
            return self.print(verdict::describe(&details, index));
        }
        if totals.tables == 0 && !has_ended && details.verdict.is_some() {
            let what = format!("nothing was compared: migration {id} is paused or blocked");
            return Err(CliError::failed(what, format!("See `seachange migrate show {id}`.")).into());
        }
        if totals.tables == 0 {
            let remedy = "Compare some rows of both clusters manually (`seachange get`). With both clusters at level 3, a \
                 migration that follows its source verifies transformed tables too.";
            return Err(CliError::failed("nothing was compared: every table is unverified", remedy).into());
        }
        output::progress("unverified: expiry times, which only a running verified migration compares");
        self.print(format!("{rows} rows are identical in both clusters."))
    }

    /// Explains why a running migration has no digests, if the clusters' levels no longer prevent them.
    async fn explain_unverified(&self, details: &MigrationStatus) -> anyhow::Result<()> {
        let (ours, theirs) = futures::try_join!(self.target.level(), self.source.level())?;
        let required = Feature::VerifiedMigrations.level();
        if Level(ours.level.min(theirs.level)) < required {
            return Ok(());
        }
        let MigrationStatus {
            id, application, from, ..
        } = details;
        let cause = match details.reverse_since {
            Some(_) => "reverses a migration that was not verified".to_owned(),
            None => format!("began below level {required}"),
        };
        output::progress(format!(
            "unverified: migration {id} has no digests, because it {cause}. To replace it with a verified one, run \
             `seachange migrate stop {id}` and `seachange migrate start --from {} --app {} --follow --overwrite` on the \
             cluster that receives the rows, with the migration's tables and transforms.",
            output::one_line(&from.join(",")),
            output::one_line(application)
        ));
        Ok(())
    }

    /// Prints a summary. With `--json`, the output consists only of the differing keys.
    fn print(&self, summary: String) -> anyhow::Result<()> {
        if self.flags.json { Ok(()) } else { output::line(summary) }
    }

    /// Prints the differing keys of the selected target tables, as far as they can be compared row by row.
    async fn compare_rows(&self, details: &MigrationStatus, selects: impl Fn(&str) -> bool) -> anyhow::Result<Totals> {
        let (application, mut totals) = (&details.application, Totals::default());
        let tables = details.tables.iter().enumerate();
        let tables: Vec<_> = tables.filter(|(_, table)| selects(&table.to)).collect();
        if tables.is_empty() {
            return Ok(totals);
        }
        let (ours, theirs) = futures::try_join!(self.target.tables(application), self.source.tables(application))?;
        let encoded = details.mapping_base64.as_deref().map(from_base64).transpose();
        let encoded = encoded.map_err(anyhow::Error::msg)?;
        let mapping = encoded.map(|encoded| Mapping::from_bytes(&encoded)).transpose()?;
        for (position, table) in tables {
            if let Some(reason) = obstacle(table, position, mapping.as_ref(), &ours, &theirs) {
                let table = output::one_line(&table.to);
                output::progress(format!("table {table} cannot be compared row by row: {reason}"));
                continue;
            }
            let ours = Side::new(self.target, application, &table.to);
            let theirs = Side::new(self.source, application, &table.from);
            let compared = keys::compare(ours, theirs, self.environment).await?;
            for key in &compared.different {
                let line = serde_json::json!({"table": table.to, "key": String::from_utf8_lossy(key)});
                self.flags
                    .print(&line, format!("{}\t{}", table.to, output::text(key)))?;
            }
            totals.tables += 1;
            totals.rows += compared.rows;
            totals.different += compared.different.len();
            totals.is_truncated |= compared.is_truncated;
        }
        Ok(totals)
    }
}

/// Returns the reason why a table's documents are not expected to be identical in both clusters.
fn obstacle(
    table: &MigrationTableRecord,
    position: usize,
    mapping: Option<&Mapping>,
    ours: &TableList,
    theirs: &TableList,
) -> Option<String> {
    if table.command.is_some() {
        return Some("it is imported through a command".to_owned());
    }
    let spec = MigrationTable {
        from: table.from.clone(),
        to: table.to.clone(),
        program: String::new(),
        undo: String::new(),
        command: String::new(),
    };
    if table.program.is_some() || mapping.is_some_and(|mapping| !mapping.is_identity(&spec, position)) {
        return Some("its rows are filtered, transformed or moved".to_owned());
    }
    let shape = |list: &TableList, name: &str| Some(list.tables.iter().find(|spec| spec.name == name)?.shape);
    match (shape(theirs, &table.from), shape(ours, &table.to)) {
        (Some(theirs), Some(ours)) if theirs == ours => None,
        (Some(theirs), Some(ours)) => Some(format!(
            "the source has shape {theirs}, and the target has shape {ours}"
        )),
        _ => Some("only one of the clusters has it".to_owned()),
    }
}
