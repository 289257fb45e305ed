//! The set-up that the tests of mappings and of verified migrations share.

use super::*;
use crate::migration::model::mapping::{Mapping, TableMapping};

/// The mock application, with a function that receives each jq program and its input.
pub(super) struct MockJq(pub(super) fn(&str, &str) -> CallOutcome);

impl Applications for MockJq {
    fn call(
        &mut self,
        manifest: &Manifest,
        code: &Code,
        call: Call<'_>,
        context: &mut dyn Context,
    ) -> Result<CallOutcome, CallError> {
        let (TRANSFORM, Call::Query { payload, .. }) = (manifest.application.as_str(), &call) else {
            return Notes::default().call(manifest, code, call, context);
        };
        let length = u32::from_le_bytes(payload[..4].try_into().unwrap()) as usize;
        let (program, input) = std::str::from_utf8(&payload[4..]).unwrap().split_at(length);
        Ok(self.0(program, input))
    }

    fn ready(&mut self, _: &Manifest, _: &Code) -> Result<(), CallError> {
        Ok(())
    }

    fn end_entry(&mut self) {}
}

/// Activates a version of `notes`, with the additional table `colors` and a unique index on `n` in `notes`.
pub(super) fn install_notes(run: &mut Run, mut manifest: Manifest, moves: Vec<TableMove>) {
    manifest.tables.push(TableSpec {
        name: "colors".into(),
        ..manifest.tables[0].clone()
    });
    let index = TableIndex {
        name: "n".into(),
        table: "notes".into(),
        fields: vec!["/n".into()],
        unique: true,
    };
    let contract = Contract {
        indexes: vec![index],
        moves,
        ..Contract::default()
    };
    let safeguards = Safeguards {
        contract: Some(Box::new(contract)),
        ..Safeguards::default()
    };
    let plan = PlanApplication {
        manifest,
        code: Code::Native,
        finalize: true,
    };
    let change = planned(run.control(Body::PlanWithSafeguards(PlanWithSafeguards { plan, safeguards })));
    run.ready(1, change);
    run.ready(2, change);
    while let Some(fill) = next_fill(run.machine.catalog(), "notes", 100) {
        run.control(Body::FillIndex(fill));
    }
    while let Some(fill) = next_move(run.machine.catalog(), "notes", 100) {
        run.control(Body::FillTable(fill));
    }
    assert_eq!(run.step(change, Step::Switch), "done");
}

#[track_caller]
pub(super) fn planned(decision: Decision) -> ChangeId {
    match decision {
        Decision::Planned(change) => change,
        other => panic!("the plan was rejected: {other:?}"),
    }
}

pub(super) fn table(from: &str, to: &str) -> MigrationTable {
    MigrationTable {
        from: from.into(),
        to: to.into(),
        program: String::new(),
        undo: String::new(),
        command: String::new(),
    }
}

/// Returns a plan that follows tables of `notes`.
pub(super) fn plan(tables: Vec<MigrationTable>) -> PlanMigration {
    PlanMigration {
        application: "notes".into(),
        from: vec!["source:1".into()],
        cluster: ClusterId(8),
        tables,
        streams: vec![],
        since: None,
        follow: true,
        whole: false,
        rate: 100,
        deadline: None,
    }
}

/// Returns the mapping of a plan with one table.
pub(super) fn with_rules(rules: TableMapping) -> Mapping {
    Mapping {
        tables: vec![rules],
        ..Mapping::default()
    }
}

/// Returns the moves with which version 2 splits the field `color` off into the table `colors`.
pub(super) fn split() -> Vec<TableMove> {
    let fields = vec!["/color".to_owned()];
    let one = |to: &str, program| {
        let direction = Direction {
            key: None,
            document: Some(program),
        };
        TableMove {
            from: "notes".into(),
            to: to.into(),
            since: Version(2),
            forward: direction.clone(),
            back: direction,
        }
    };
    let rest = MoveProgram::Keep { fields: fields.clone() };
    vec![one("notes", rest), one("colors", MoveProgram::Pick { fields })]
}

/// Returns the mapping from a source that runs `version`, and has only the table `notes` in shape 1.
pub(super) fn from_version(run: &Run, version: u32) -> Result<Mapping, String> {
    let tables = [("notes".to_owned(), Shape(1))].into();
    Mapping::between(run.machine.catalog(), "notes", Version(version), &tables)
}
