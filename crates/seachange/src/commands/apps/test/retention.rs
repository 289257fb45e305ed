//! Checks that each version keeps its own values while the other updates, inserts, deletes and regroups rows.
//!
//! A value may change only if the write changes its conversion. The plain conversions come from separate runs, in which no
//! value is retained.

use node::replay::Sandbox;
use serde_json::Value;

use super::round_trip::{Failure, Phase, Rows, Versions, Write, describe, during, read};

impl Versions {
    /// Loads the old rows, and upgrades. Returns the change, and the rows before and after it.
    fn upgraded(&self, writes: &[Write]) -> Result<(Sandbox, machine::ChangeId, [Rows; 2]), String> {
        let mut sandbox = Sandbox::new(&self.registry, &self.old)?;
        accepted(&mut sandbox, writes, Phase::Old)?;
        let original = read(&mut sandbox, &self.old)?;
        let change = sandbox.upgrade(&self.new)?;
        let converted = read(&mut sandbox, &self.new)?;
        // A second upgrade repeats the lookups of the rows that the new version has never written.
        accepted(&mut sandbox, &writes_of(&converted, Phase::New), Phase::New)?;
        Ok((sandbox, change, [original, converted]))
    }

    /// Returns the rows that the other version reads if only `phase`'s version has written, or `None` if it cannot write them.
    fn plain_conversion(&self, phase: Phase, rows: &Rows) -> Option<Rows> {
        let mut sandbox = Sandbox::new(&self.registry, &self.old).ok()?;
        let change = (phase == Phase::New)
            .then(|| sandbox.upgrade(&self.new))
            .transpose()
            .ok()?;
        let mut missing = writes_of(rows, phase);
        // A row can require another one that follows it.
        while !missing.is_empty() {
            let count = missing.len();
            missing.retain(|it| sandbox.write(&[it.row()]) != Ok(None));
            if missing.len() == count {
                return None;
            }
        }
        match change {
            Some(change) => sandbox.revert(change).and_then(|()| read(&mut sandbox, &self.old)).ok(),
            None => sandbox
                .upgrade(&self.new)
                .and_then(|_| read(&mut sandbox, &self.new))
                .ok(),
        }
    }

    /// Checks the other version's rows `own`, before and after `phase`'s version has changed its rows `written`.
    fn require_retained(&self, phase: Phase, written: [&Rows; 2], own: [&Rows; 2]) -> Result<(), String> {
        let [Some(before), Some(after)] = written.map(|rows| self.plain_conversion(phase, rows)) else {
            return Ok(());
        };
        // A copy of a looked-up value is replaced when either row changes, even if the plain conversion stays the same.
        let has_lookups = |table: &String| {
            self.due_steps()
                .any(|it| it.to.contains_key(table) && !it.reads.is_empty())
        };
        for (name, earlier) in own[0]
            .iter()
            .filter(|(name, _)| phase == Phase::New || !has_lookups(&name.0))
        {
            let [Some(before), Some(after)] = [&before, &after].map(|rows| json::parse(rows.get(name)?).ok()) else {
                continue;
            };
            let (Ok(Value::Object(fields)), now) = (json::parse(earlier), own[1].get(name)) else {
                continue;
            };
            let now = now.and_then(|it| json::parse(it).ok()).unwrap_or_default();
            let mut kept = fields.iter().filter(|(field, _)| before.get(field) == after.get(field));
            if let Some((field, value)) = kept.find(|(field, value)| now.get(field) != Some(value)) {
                let now = now.get(field).map_or("absent".to_owned(), Value::to_string);
                return Err(format!(
                    "field {field:?} of {} was {value}, and is now {now}",
                    describe(name)
                ));
            }
        }
        Ok(())
    }

    /// Returns the writes of both versions that a cluster accepts, and the old rows after those of the new version.
    pub fn acceptable(&self, writes: &[Write]) -> Result<(Vec<Write>, Rows), String> {
        let (mut sandbox, change, _) = self.upgraded(writes)?;
        let mut all = Vec::from_iter(writes.iter().filter(|it| it.phase == Phase::Old).cloned());
        all.extend(accepted(&mut sandbox, writes, Phase::New)?);
        sandbox.revert(change)?;
        let reverted = read(&mut sandbox, &self.old)?;
        all.extend(accepted(&mut sandbox, writes, Phase::Reverted)?);
        Ok((all, reverted))
    }

    /// Applies each version's writes in one command, so that no value changes and changes back.
    pub fn check_retention(&self, writes: &[Write]) -> Result<(), Failure> {
        let (old, new) = (&self.old, &self.new);
        let (mut sandbox, change, [original, converted]) = during("the upgrade", self.upgraded(writes))?;
        let apply = |sandbox: &mut Sandbox, phase| {
            let rows = Vec::from_iter(writes.iter().filter(|it| it.phase == phase).map(Write::row));
            sandbox.write(&rows).map(|rejection| rejection.is_none())
        };
        if !during("the writes of the new version", apply(&mut sandbox, Phase::New))? {
            return Ok(());
        }
        let written = during("the writes of the new version", read(&mut sandbox, new))?;
        let reverted = during(
            "the revert of new writes",
            sandbox.revert(change).and_then(|()| read(&mut sandbox, old)),
        )?;
        let retained = self.require_retained(Phase::New, [&converted, &written], [&original, &reverted]);
        during("retaining the old version's values", retained)?;
        during("the writes of the old version", apply(&mut sandbox, Phase::Reverted))?;
        let rewritten = during("the writes of the old version", read(&mut sandbox, old))?;
        // The generated writes can violate a constraint of the new version, which then rightly blocks the upgrade.
        let Ok(restored) = sandbox.upgrade(new).and_then(|_| read(&mut sandbox, new)) else {
            return Ok(());
        };
        let retained = self.require_retained(Phase::Reverted, [&reverted, &rewritten], [&written, &restored]);
        during("retaining the new version's values", retained)
    }
}

fn writes_of(rows: &Rows, phase: Phase) -> Vec<Write> {
    let writes = rows.iter().map(|((table, key), document)| Write {
        phase,
        table: table.clone(),
        key: key.clone(),
        document: Some(document.clone()),
    });
    writes.collect()
}

/// Applies the writes of a phase one by one, and returns those that were not rejected.
pub(super) fn accepted(sandbox: &mut Sandbox, writes: &[Write], phase: Phase) -> Result<Vec<Write>, String> {
    let mut accepted = Vec::new();
    for write in writes.iter().filter(|it| it.phase == phase) {
        accepted.extend(sandbox.write(&[write.row()])?.is_none().then(|| write.clone()));
    }
    Ok(accepted)
}
