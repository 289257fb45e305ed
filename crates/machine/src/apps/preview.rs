//! Dry runs of upgrade plans.

use std::collections::BTreeSet;

use super::breaks::{broken_events, dropped_commands, tables_dropped};
use super::history;
use super::preconditions::{PRECONDITIONS, active_manifest, changed_schema, check_safeguards};
use super::releases::{Release, admission, backfill, targets};
use crate::tables::moves;
use crate::tables::remainders::Purpose;
use crate::tables::steps;
use crate::{
    Aspect, Break, Catalog, CommandSchema, Decision, Expected, Feature, Manifest, PlanApplication, RehearsalPlan,
    Safeguards, TableIndex, TableMove, Upcast, Version,
};

/// The predicted result of a plan, given the current catalog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Preview {
    /// The active version, or `None` if the plan is an installation.
    pub from: Option<Version>,
    /// Preconditions and warnings, in evaluation order.
    pub checks: Vec<Check>,
    /// The steps that the change would take, in order.
    pub steps: Vec<PreviewStep>,
    /// The source and target table of each move that copies rows.
    pub moves: Vec<(String, String)>,
    /// The switched change with a migration that must be finalized before the plan is accepted.
    pub finalize_first: Option<crate::ChangeId>,
}

/// The result of a precondition, or a warning for the operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Check {
    /// The machine-readable name.
    pub name: &'static str,
    pub verdict: Verdict,
    /// A human-readable result, with the remedy if the check failed.
    pub what: String,
    /// The error code with which this check would reject the plan, if any.
    pub code: Option<&'static str>,
}

/// The outcome of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The precondition is met.
    Met,
    /// The precondition is not met yet, but the client satisfies it before it submits the plan.
    Pending,
    /// The plan would be accepted, but may have an unintended effect.
    Warning,
    /// The plan would be rejected.
    Refused,
}

/// A step that the change would take.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PreviewStep {
    /// The machine-readable name: `plan`, `prepare`, `move`, `index`, `check`, `verify`, `rehearse`, `switch`, `keep`
    /// or `finalize`.
    pub name: &'static str,
    /// A description of the step.
    pub what: String,
    /// The way to undo the step, and its cost.
    pub undo: String,
}

/// Evaluates a plan against the current catalog. If the plan were submitted now, it would be rejected if and only if a
/// check reports so.
#[must_use]
pub fn preview(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards) -> Preview {
    let mut checks: Vec<Check> = PRECONDITIONS
        .iter()
        .map(|precondition| {
            let checked = (precondition.check)(catalog, plan, safeguards);
            verdict(precondition.name, precondition.holds, checked)
        })
        .collect();
    if let Some(check) = checks
        .iter_mut()
        .find(|it| it.name == "streams" && it.verdict == Verdict::Met)
    {
        // Below level 5, the leader rejects such a plan instead of apply.
        *check = verdict(
            check.name,
            &check.what,
            super::check_topic_names(catalog, &plan.manifest, safeguards),
        );
    }
    let contradictions = check_safeguards(catalog, plan, safeguards);
    checks.push(verdict(
        "safeguards",
        "the requested options are consistent",
        contradictions,
    ));
    let before = active_manifest(catalog, plan);
    if let Some(reason) = &safeguards.allow_breaking {
        report_breaking(catalog, plan, safeguards, reason, &mut checks);
    }
    if let Some(before) = before {
        warn(catalog, before, plan, safeguards, &mut checks);
        report_open_changes(catalog, Release::planned(plan, safeguards), &mut checks);
        report_reverted_values(catalog, &plan.manifest.application, &mut checks);
        report_dropped_tables(catalog, plan, safeguards, &mut checks);
        report_skipped_moves(catalog, before, plan, safeguards, &mut checks);
        checks.extend(moves::warnings(catalog, before, plan, safeguards).map(|what| warning("moves", what)));
        let schemas = super::row_schemas::warnings(catalog, plan, safeguards).into_iter();
        checks.extend(schemas.map(|what| warning("row_schemas", what)));
        checks.extend(history::describe(catalog, plan, safeguards).map(|what| verdict("migrations", &what, Ok(()))));
        let layouts = history::warnings(catalog, before, plan, safeguards).into_iter();
        checks.extend(layouts.map(|what| warning("layouts", what)));
        report_upcasts(before, safeguards, &mut checks);
        report_event_versions(catalog, plan, safeguards, &mut checks);
        report_unknown_differences(before, plan, safeguards, &mut checks);
    }
    report_redeclared_tables(catalog, plan, safeguards, &mut checks);
    report_purge(catalog, &plan.manifest.application, &mut checks);
    if catalog.voters.is_empty() {
        let what = "the cluster has no voters yet, so the change cannot switch".to_owned();
        checks.push(warning("voters", what));
    }
    let moved = moves::renames::partition(catalog, plan, safeguards).1.into_iter();
    let moves = moved.map(|one| (one.from.clone(), one.to.clone())).collect();
    Preview {
        moves,
        finalize_first: admission::finalize_first(catalog, Release::planned(plan, safeguards)),
        from: before.map(|before| before.version),
        checks,
        steps: steps(catalog, before, plan, safeguards),
    }
}

fn verdict(name: &'static str, holds: &str, checked: Result<(), Decision>) -> Check {
    let (verdict, what, code) = match checked {
        Err(Decision::Refused {
            code: "module_incomplete" | "transform_missing",
            reason,
        }) => (Verdict::Pending, reason, None),
        Err(Decision::Refused { reason, code }) => (Verdict::Refused, reason, Some(code)),
        Ok(()) | Err(_) => (Verdict::Met, holds.to_owned(), None),
    };
    Check {
        name,
        verdict,
        what,
        code,
    }
}

fn warning(name: &'static str, what: String) -> Check {
    Check {
        name,
        verdict: Verdict::Warning,
        what,
        code: None,
    }
}

/// Adds a warning for each breaking change that the plan allows. `reason` is the operator's reason.
fn report_breaking(
    catalog: &Catalog,
    plan: &PlanApplication,
    safeguards: &Safeguards,
    reason: &str,
    checks: &mut Vec<Check>,
) {
    let dropped = dropped_commands(catalog, plan, safeguards);
    let events = broken_events(catalog, plan, safeguards);
    let schema = changed_schema(catalog, plan, safeguards);
    // With `allow_breaking`, these preconditions pass although they are violated, so do not list them as met.
    let is_broken = |check: &Check| match check.name {
        "commands" => !dropped.is_empty(),
        "events" => !events.is_empty(),
        "schemas" => schema.is_some(),
        _ => false,
    };
    checks.retain(|check| !is_broken(check));
    let mut broken = Vec::new();
    if !dropped.is_empty() {
        let dropped = Break::commands(&dropped);
        broken.push(format!(
            "clients that still send {dropped} are rejected after the switch"
        ));
    }
    if !events.is_empty() {
        broken.push(crate::translate(&Break::all(&events)));
    }
    if let Some(CommandSchema { command, version, .. }) = schema {
        broken.push(format!(
            "the schema of version {version} of command {command} changes, although existing clients rely on it"
        ));
    }
    if broken.is_empty() {
        let what = "no breaking change was found in the manifests or consumer pins, so the given reason is not needed \
                    and is not stored";
        checks.push(verdict("breaking", what, Ok(())));
    }
    let warnings = broken.into_iter();
    checks.extend(warnings.map(|what| warning("breaking", format!("{what} (allowed: {reason})"))));
}

/// Adds warnings for effects that are allowed but easy to overlook.
fn warn(
    catalog: &Catalog,
    before: &Manifest,
    plan: &PlanApplication,
    safeguards: &Safeguards,
    checks: &mut Vec<Check>,
) {
    let after = &plan.manifest;
    let (old, new) = (before.version, after.version);
    let queries = removed_names(&before.queries, &after.queries);
    if !queries.is_empty() {
        let what = format!("version {new} removes {queries}, which version {old} provides: those queries will fail");
        checks.push(warning("queries", what));
    }
    let streams = removed_names(&before.streams, &after.streams);
    if !streams.is_empty() {
        let what = format!(
            "version {new} no longer emits to {streams}: consumers will receive no further events, and are not \
                 notified"
        );
        checks.push(warning("streams", what));
    }
    for table in before.tables.iter().map(|it| &it.name) {
        if after.table(table).is_none() && catalog.feed(&after.application, table).is_some() {
            let what = format!(
                "version {new} has no table {table}, so its change feed ends: its readers must follow another table"
            );
            checks.push(warning("tables", what));
        }
    }
    if plan.finalize {
        checks.push(warning(
            "way_back",
            describe_finalization(catalog, before, plan, safeguards),
        ));
    } else if !safeguards.revert_on_trap && !safeguards.replace {
        let what = format!(
            "if only version {new} traps on a command, the command fails and the change is not reverted automatically"
        );
        checks.push(warning("way_back", what));
    }
}

/// Describes the effects of finalizing a change at its switch.
fn describe_finalization(
    catalog: &Catalog,
    before: &Manifest,
    plan: &PlanApplication,
    safeguards: &Safeguards,
) -> String {
    let mut tables = converted_tables(before, &plan.manifest, &moves::performed(catalog, plan, safeguards));
    for (table, new) in safeguards.contract.iter().flat_map(|contract| &contract.row_schemas) {
        let old = catalog.row_schema(&before.application, before.version, table);
        if old.is_some_and(|old| !catalog.variants().covers(new, old)) {
            tables.insert(table);
        }
    }
    let steps = crate::planned_steps(catalog, plan, safeguards);
    tables.extend(steps.iter().flat_map(|it| it.from.keys().map(String::as_str)));
    let mut what = "the change is finalized at the switch, so it cannot be reverted".to_owned();
    if catalog.revertible_takeovers().next().is_some() {
        what.push_str(". A revert of the open cutover then requires the same upgrade in the other cluster");
    }
    if tables.is_empty() {
        return what;
    }
    let (new, tables) = (plan.manifest.version, Vec::from_iter(tables).join(", "));
    let counts_steps = steps.is_empty() || catalog.has(Feature::StepDiscards);
    let report = if catalog.has(Feature::Remainders) && !safeguards.skip_scan && counts_steps {
        "and are reported afterwards"
    } else {
        "and may not be counted"
    };
    format!("{what}. Any values that version {new} drops from table {tables} are discarded, {report}")
}

/// Returns the tables of `before` that an upgrade reshapes or moves.
fn converted_tables<'m>(before: &Manifest, after: &'m Manifest, moved: &[&'m TableMove]) -> BTreeSet<&'m str> {
    let tables = after.tables.iter();
    let reshaped = tables.filter(|table| before.table(&table.name).is_some_and(|it| it.shape != table.shape));
    let sources = moved.iter().map(|one| one.from.as_str());
    reshaped.map(|table| table.name.as_str()).chain(sources).collect()
}

/// Describes the values that a revert can lose because the cluster retains no remainders.
fn describe_revert_losses(
    catalog: &Catalog,
    before: &Manifest,
    plan: &PlanApplication,
    safeguards: &Safeguards,
) -> Option<String> {
    if plan.finalize || catalog.has(Feature::Remainders) {
        return None;
    }
    let (old, new) = (before.version, plan.manifest.version);
    let moved = moves::performed(catalog, plan, safeguards);
    let affected = converted_tables(before, &plan.manifest, &moved);
    if affected.is_empty() {
        return None;
    }
    let rows = if moved.is_empty() {
        ""
    } else {
        ", and rows that no move copies back are lost"
    };
    Some(format!(
        "rows of table {} that version {new} writes can lose the values that version {old} cannot represent and the \
         fields that version {new} drops{rows}",
        Vec::from_iter(affected).join(", ")
    ))
}

/// Reports the revert targets that a release ends, and its effect on a running backfill.
fn report_open_changes(catalog: &Catalog, release: Release<'_>, checks: &mut Vec<Check>) {
    if !admission::applies_to(catalog, &release.manifest.application) || admission::check(catalog, release).is_err() {
        return;
    }
    checks.extend(backfill::describe(catalog, release).map(|what| warning("backfill", what)));
    for target in targets::ended(catalog, release) {
        let mut check = warning("revert_targets", format!("after the switch, {target}"));
        if target.is_routine() {
            check.verdict = Verdict::Met;
        }
        checks.push(check);
    }
}

/// Reports a purge of the application that is incomplete, or may be.
fn report_purge(catalog: &Catalog, name: &str, checks: &mut Vec<Check>) {
    if let Some(reason) = catalog.purge_obstacle(name) {
        checks.push(verdict("purge", "", Err(crate::refused("change_running", reason))));
    }
    checks.extend(catalog.purge_warning(name).map(|what| warning("purge", what)));
}

/// Reports the tables that have a store for a reverted version. This is not a warning, because the store may be empty.
fn report_reverted_values(catalog: &Catalog, name: &str, checks: &mut Vec<Check>) {
    let stores = catalog.stores(name).iter();
    let reverted = stores.filter(|store| matches!(catalog.purpose_of(name, store), Some(Purpose::Reverted)));
    // The values of a retained table may be those of the last version that declared it.
    for store in reverted.filter(|store| store.rows_of().is_none_or(|id| !catalog.keeps_rows(name, id))) {
        let (table, version) = (&store.table, store.version);
        let what = format!(
            "any values that the reverted version {version} left in table {table} are restored if the new version has \
             the same layout; `seachange app remainders {name} {table}` lists them, and marks the rows that have \
             changed since. A value that equaled its conversion's result was not stored, so a corrected conversion or \
             default changes it"
        );
        checks.push(verdict("remainders", &what, Ok(())));
    }
}

/// Adds a warning for each move whose source table only a skipped version has.
fn report_skipped_moves(
    catalog: &Catalog,
    before: &Manifest,
    plan: &PlanApplication,
    safeguards: &Safeguards,
    checks: &mut Vec<Check>,
) {
    let is_refused = checks
        .iter()
        .any(|it| it.name == "moves" && it.verdict == Verdict::Refused);
    if !catalog.has(Feature::AppliedSteps) || safeguards.replace || is_refused {
        return;
    }
    let moved = moves::performed(catalog, plan, safeguards);
    let unapplied = moves::unapplied(catalog, before, &plan.manifest, safeguards.moves());
    for one in unapplied.filter(|one| moved.iter().all(|it| it.to != one.to)) {
        let (from, to, old) = (&one.from, &one.to, before.version);
        let what = format!(
            "no rows move to table {to}, because version {old} has no table {from}. If a skipped version moves rows \
             to table {from}, upgrade to that version first"
        );
        checks.push(warning("tables", what));
    }
}

/// Adds a warning for tables that the active version declares and the new one does not.
fn report_dropped_tables(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards, checks: &mut Vec<Check>) {
    let after = &plan.manifest;
    let dropped = tables_dropped(catalog, plan, safeguards);
    if dropped.is_empty() {
        return;
    }
    let tables: Vec<&str> = dropped.into_iter().map(|(table, _)| table).collect();
    let tables = tables.join(", ");
    let (name, new) = (&after.application, after.version);
    let rows = if catalog.has(Feature::KeptTables) {
        format!(
            "its rows are retained, and a later version that declares it can read them. To delete them, run \
             `seachange app purge {name} --table TABLE --permanent`"
        )
    } else {
        "its rows become permanently inaccessible when the change is finalized, and a later version that declares it \
         starts with an empty table. Keep the table in the manifest as long as you need its rows"
            .to_owned()
    };
    checks.push(warning(
        "tables",
        format!("version {new} does not declare table {tables}: {rows}"),
    ));
}

/// Adds a warning for each table that the new version declares again after an earlier version dropped it.
fn report_redeclared_tables(
    catalog: &Catalog,
    plan: &PlanApplication,
    safeguards: &Safeguards,
    checks: &mut Vec<Check>,
) {
    let (after, moved) = (&plan.manifest, moves::performed(catalog, plan, safeguards));
    let name = &after.application;
    let now = catalog.applications.get(name).map(|application| &application.tables);
    let declared = after.tables.iter().map(|table| &table.name);
    let unnamed = declared.filter(|table| now.is_some_and(|now| !now.contains_key(*table)));
    let unnamed = unnamed.filter(|table| {
        moved.iter().all(|one| one.to != **table) && !steps::plan::fills(catalog, plan, safeguards, table)
    });
    checks.extend(unnamed.filter_map(|table| {
        let last = catalog.last_with_table(name, table)?;
        let what = match catalog.retained_table(name, table) {
            Some(_) => format!(
                "table {table} still contains the rows that version {last} wrote. To start with an empty table, first \
                 run `seachange app purge {name} --table {table} --permanent`"
            ),
            None => format!(
                "table {table} starts empty: the rows that version {last} wrote to a table of that name were not \
                 retained"
            ),
        };
        Some(warning("tables", what))
    }));
}

/// Reports the streams whose event version increases, and the pinned consumers that downcasts continue to serve.
fn report_event_versions(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards, checks: &mut Vec<Check>) {
    let Some(contract) = &safeguards.contract else {
        return;
    };
    for stream in &plan.manifest.streams {
        let (before, after) = (catalog.event_version(stream), contract.events.version_of(stream));
        if after <= before {
            continue;
        }
        let pinned: Vec<_> = catalog
            .versioned_readers(stream)
            .filter(|it| it.version < after)
            .collect();
        let served: Vec<String> = pinned
            .iter()
            .filter(|it| contract.events.downcasts_of(stream, after, it.version).is_some())
            .map(|it| format!("{} (version {})", it.name, it.version))
            .collect();
        let who = match (served.as_slice(), pinned.as_slice()) {
            ([], []) => "no protected reader needs an earlier version".to_owned(),
            // The `events` or `breaking` check already reports this case.
            ([], _) => continue,
            (served, _) => format!("downcasts continue to serve {}", served.join(", ")),
        };
        let what = format!("the event version of {stream} changes from {before} to {after}: {who}");
        checks.push(verdict("event_version", &what, Ok(())));
    }
}

/// Adds a warning for each expected difference that names something that neither version has, which is usually a typo.
fn report_unknown_differences(
    before: &Manifest,
    plan: &PlanApplication,
    safeguards: &Safeguards,
    checks: &mut Vec<Check>,
) {
    let has = |manifest: &Manifest, expected: &Expected| match expected.aspect {
        Aspect::Reply | Aspect::Timers | Aspect::Calls => manifest.command(&expected.name).is_some(),
        Aspect::Events => manifest.streams.contains(&expected.name),
        Aspect::Rows | Aspect::WayBack | Aspect::Expiry => manifest.table(&expected.name).is_some(),
    };
    let expected = safeguards.rehearse.iter().flat_map(|plan| &plan.expected);
    let unknown = expected.filter(|expected| !has(before, expected) && !has(&plan.manifest, expected));
    checks.extend(unknown.map(|expected| {
        let what = format!("a difference is expected in {expected}, but neither version declares that name");
        warning("expected", what)
    }));
}

/// Reports the currently accepted payload versions that will be upcast.
fn report_upcasts(before: &Manifest, safeguards: &Safeguards, checks: &mut Vec<Check>) {
    let upcasts = safeguards.contract.iter().flat_map(|contract| &contract.upcasts);
    let sent_now = |cast: &&Upcast| {
        let command = before.command(&cast.command);
        command.is_some_and(|command| command.versions.contains(&cast.from))
    };
    for Upcast { command, from, to, .. } in upcasts.filter(sent_now) {
        let what = format!(
            "clients can still send version {from} of command {command}: an upcast converts it to version {to}"
        );
        checks.push(verdict("upcast", &what, Ok(())));
    }
}

/// Returns the names that are in `before` but not in `after`, sorted and separated by commas.
fn removed_names(before: &[String], after: &[String]) -> String {
    let gone = before.iter().filter(|name| !after.contains(name));
    let gone: BTreeSet<&str> = gone.map(String::as_str).collect();
    Vec::from_iter(gone).join(", ")
}

fn steps(
    catalog: &Catalog,
    before: Option<&Manifest>,
    plan: &PlanApplication,
    safeguards: &Safeguards,
) -> Vec<PreviewStep> {
    let manifest = &plan.manifest;
    let to = manifest.version;
    let step = |name, what: String, undo: &str| PreviewStep {
        name,
        what,
        undo: undo.to_owned(),
    };
    let abort = "abort the change, which has had no effect yet";
    let mut steps = vec![
        step("plan", describe_plan(before, manifest), abort),
        step("prepare", describe_preparation(catalog, to), abort),
    ];
    steps.extend(describe_moves(catalog, plan, safeguards).map(|what| step("move", what, abort)));
    steps.extend(
        describe_steps(catalog, plan, safeguards)
            .into_iter()
            .map(|what| step("move", what, abort)),
    );
    steps.extend(describe_backfill(catalog, plan, safeguards).map(|what| step("index", what, abort)));
    let Some(before) = before else {
        let what = format!("one log entry activates version {to} on every node, as soon as all voters are ready");
        steps.push(step("switch", what, "not possible: an installation cannot be reverted"));
        return steps;
    };
    let check = super::row_schemas::describe_check(catalog, plan, safeguards);
    steps.extend(check.clone().map(|what| step("check", what, abort)));
    if safeguards.verify_data {
        let on = describe_test_nodes(catalog);
        let what = format!("every stored row is converted to the new shape and back as a test, on {on}");
        steps.push(step("verify", what, abort));
    }
    let when = match &safeguards.rehearse {
        Some(rehearse) => {
            let what = describe_rehearsal(catalog, before.version, to, rehearse);
            steps.push(step("rehearse", what, abort));
            "as soon as those checks have passed"
        }
        None if safeguards.verify_data || check.is_some() => "as soon as those checks have passed",
        None => "as soon as all voters are ready",
    };
    let what = format!(
        "one log entry activates version {to} on every node, {when}; the new version applies all later commands{}",
        describe_shape_changes(before, manifest, !safeguards.history().is_empty())
    );
    if plan.finalize {
        let undo = "not possible: the change is finalized in the same entry";
        steps.push(step("switch", what, undo));
        return steps;
    }
    let undo = describe_revert(catalog, before, plan, safeguards);
    steps.push(step("switch", what, &undo));
    if let Some(retained) = describe_safeguards(before, plan, safeguards) {
        let undo = match safeguards.confirm_within_ms {
            Some(_) => "confirm the change to cancel the deadline, or finalize it to make it permanent",
            None => "finalize the change to make it permanent",
        };
        steps.push(step("keep", retained, undo));
    }
    let what = "when you finalize the change, it can no longer be reverted";
    steps.push(step("finalize", what.into(), "not possible"));
    steps
}

fn describe_revert(catalog: &Catalog, before: &Manifest, plan: &PlanApplication, safeguards: &Safeguards) -> String {
    if let Some((open, _, upgrade)) = catalog
        .switched_changes(&before.application)
        .next_back()
        .filter(|_| safeguards.replace)
    {
        let old = upgrade.from.unwrap_or_default();
        return format!("revert change {open}, which stays open with its safeguards: version {old} is active again");
    }
    let writes = match describe_revert_losses(catalog, before, plan, safeguards) {
        Some(losses) => format!("but {losses}. To retain them, first raise the level (seachange level raise)"),
        None => "and retains every acknowledged write".to_owned(),
    };
    let old = before.version;
    format!("revert the change: version {old} is active again from the next entry, {writes}")
}

fn describe_plan(before: Option<&Manifest>, manifest: &Manifest) -> String {
    let (name, to) = (&manifest.application, manifest.version);
    match before {
        Some(before) => format!(
            "one log entry plans the upgrade of {name} from version {} to version {to}",
            before.version
        ),
        None => format!("one log entry plans the installation of {name} version {to}"),
    }
}

/// Describes the nodes on which a version is tested, as [`super::next_window`] chooses them.
fn describe_test_nodes(catalog: &Catalog) -> &'static str {
    match catalog.voters.union(&catalog.learners).count() {
        0 | 1 => "the leader, which is the only node",
        2 => "the follower",
        _ => "two followers",
    }
}

fn describe_rehearsal(catalog: &Catalog, from: Version, to: Version, plan: &RehearsalPlan) -> String {
    let commands = (plan.commands > 0).then(|| format!("{} commands", plan.commands));
    let time = (plan.for_ms > 0).then(|| format!("{} s", plan.for_ms.div_ceil(1000)));
    let enough: Vec<String> = commands.into_iter().chain(time).collect();
    let each = match plan.one_in {
        1 => "each command".to_owned(),
        many => format!("one command in {many}"),
    };
    format!(
        "version {to} is rehearsed on {each} that version {from} applies, on {}, and its effects are discarded; the \
         rehearsal lasts {}, and allows at most {} differing results and no command on which only version {to} fails",
        describe_test_nodes(catalog),
        enough.join(" and "),
        plan.differences_max
    )
}

fn describe_preparation(catalog: &Catalog, to: Version) -> String {
    let nodes: Vec<String> = catalog.voters.iter().map(|voter| catalog.node_name(*voter)).collect();
    format!(
        "each voter ({}) compiles and test-runs version {to}, and reports the result in the log",
        nodes.join(", ")
    )
}

/// Describes the table moves before and after the switch.
fn describe_moves(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards) -> Option<String> {
    let (_, moved) = moves::renames::partition(catalog, plan, safeguards);
    let pairs: Vec<String> = moved.iter().map(|one| format!("{} to {}", one.from, one.to)).collect();
    let then = if plan.finalize {
        "the source rows are deleted after the switch"
    } else {
        "both tables are kept in sync until the change is finalized, which requires disk space for both and one extra \
         write per write; the source rows are then deleted"
    };
    let pairs = (!pairs.is_empty()).then(|| pairs.join(", "))?;
    Some(format!(
        "rows are moved from table {pairs}, in small batches while the cluster serves clients; {then}"
    ))
}

/// Describes the renames and the steps.
fn describe_steps(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards) -> Vec<String> {
    let renames = moves::renames::partition(catalog, plan, safeguards).0.into_iter();
    let renames = renames.map(|one| format!("table {} is renamed to {}, which copies nothing", one.from, one.to));
    renames
        .chain(
            crate::planned_steps(catalog, plan, safeguards)
                .into_iter()
                .map(describe_step),
        )
        .collect()
}

fn describe_step(step: &crate::TableStep) -> String {
    let [from, to] = [&step.from, &step.to].map(|tables| Vec::from_iter(tables.keys().cloned()).join(", "));
    let target = if from == to {
        String::new()
    } else {
        format!(" to table {to}")
    };
    format!(
        "{} converts table {from}{target}, in small batches while the cluster serves clients; both layouts are kept in \
         sync until the change is finalized",
        step.title()
    )
}

/// Describes the backfill of new indexes.
fn describe_backfill(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards) -> Option<String> {
    let name = &plan.manifest.application;
    let application = catalog.applications.get(name)?;
    let is_new = |index: &&TableIndex| {
        let rows_of = application.tables.get(&index.table).copied();
        let rows_of = rows_of.or_else(|| catalog.retained_table(name, &index.table));
        let shape = plan.manifest.table(&index.table).map(|table| table.shape);
        let existing = |table, shape| catalog.indexes.get(name)?.find(index, table, shape);
        rows_of
            .zip(shape)
            .is_some_and(|(table, shape)| existing(table, shape).is_none())
    };
    let declared = safeguards.contract.iter().flat_map(|contract| &contract.indexes);
    let new: Vec<String> = declared
        .filter(is_new)
        .map(|index| format!("index {} of {}", index.name, index.table))
        .collect();
    let new = (!new.is_empty()).then(|| new.join(", "))?;
    Some(format!(
        "existing rows are backfilled into {new}, in small batches while the cluster serves clients"
    ))
}

/// Describes the shape changes, as a suffix for the switch step.
fn describe_shape_changes(before: &Manifest, after: &Manifest, is_derived: bool) -> String {
    let reshaped: Vec<String> = after
        .tables
        .iter()
        .filter_map(|table| {
            let old = before.table(&table.name)?;
            let shapes = (!is_derived).then(|| format!(" from shape {} to {}", old.shape, table.shape));
            (old.shape != table.shape).then(|| format!("{}{}", table.name, shapes.unwrap_or_default()))
        })
        .collect();
    if reshaped.is_empty() {
        String::new()
    } else {
        format!(
            "; rows are converted as they are read and written: {}",
            reshaped.join(", ")
        )
    }
}

/// Describes the conditions for an automatic revert.
fn describe_safeguards(before: &Manifest, plan: &PlanApplication, safeguards: &Safeguards) -> Option<String> {
    let (from, to) = (before.version, plan.manifest.version);
    let trap = || format!("at the first command on which version {to} traps and version {from} does not");
    let trap = safeguards.revert_on_trap.then(trap);
    let refusals =
        |max| format!("when version {to} has refused more than {max} commands that version {from} would have applied");
    let refusals = safeguards.refusals_max.map(refusals);
    let deadline = safeguards.confirm_within_ms.map(|within| {
        let seconds = within.div_ceil(1000);
        format!("unless it is confirmed within {seconds} s of log time")
    });
    let when: Vec<String> = trap.into_iter().chain(refusals).chain(deadline).collect();
    (!when.is_empty()).then(|| format!("the change is reverted automatically {}", when.join("; ")))
}
