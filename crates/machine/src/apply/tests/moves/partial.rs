//! Reverting a split after parts of rows were deleted.

use super::super::level::enable;
use super::*;

const WHOLE: &str = r#"{"owner":"Ada","color":"red"}"#;

fn split_by_fields() -> Vec<TableMove> {
    let fields = || vec!["/color".to_owned()];
    let programs = [
        MoveProgram::Keep { fields: fields() },
        MoveProgram::Pick { fields: fields() },
    ];
    let mut moves = split();
    for (one, program) in moves.iter_mut().zip(programs) {
        one.forward.document = Some(program.clone());
        one.back.document = Some(program);
    }
    moves
}

fn switched(level: Level, moves: Vec<TableMove>, safeguards: Safeguards) -> (Run, ChangeId) {
    let mut run = Run::at(level);
    run.switched(1, 1, &[]);
    run.outcome("put", &format!("a {WHOLE}"));
    let Body::PlanWithSafeguards(mut planned) = plan_of(&["notes", "colors"], moves, false) else {
        panic!("no plan");
    };
    planned.safeguards = Safeguards {
        contract: planned.safeguards.contract,
        ..safeguards
    };
    let Decision::Planned(change) = run.control(Body::PlanWithSafeguards(planned)) else {
        panic!("the plan was rejected");
    };
    run.ready(1, change);
    run.ready(2, change);
    while run.move_rows(10) {}
    assert_eq!(run.step(change, Step::Switch), "done");
    (run, change)
}

fn apply(run: &mut Run, act: Act) {
    run.notes.act = Some(act);
    assert_eq!(run.outcome("put", ""), "applied ");
    run.notes.act = None;
}

fn has_warning(run: &Run, change: ChangeId) -> bool {
    let mut history = run.machine.catalog().changes[&change].history.iter();
    history.any(|event| event.to_string().starts_with("warning"))
}

const DELETE_MAIN: Act = |context| context.delete("notes", b"a");
const DELETE_COLOR: Act = |context| context.delete("colors", b"a");

#[test]
fn partial_row_requires_approval() {
    let cases: [(_, Act, _); 4] = [
        (split_by_fields(), DELETE_MAIN, "a"),
        (split_by_fields(), DELETE_COLOR, "a"),
        (split(), DELETE_COLOR, "a"),
        (split_by_fields(), |it| it.put("colors", b"b", br#"{"color":1}"#), "b"),
    ];
    for (moves, act, key) in cases {
        let (mut run, change) = switched(Level(3), moves, Safeguards::default());
        assert_eq!(run.step(change, Step::Approve), "step_refused");
        apply(&mut run, act);
        let moves = &run.machine.catalog().moving("notes").unwrap().moves;
        let samples: Vec<_> = moves.iter().flat_map(|one| &one.samples).map(|it| &it.key).collect();
        assert_eq!(samples, [key]);
        assert_eq!(run.step(change, Step::Revert), "step_refused");
        assert_eq!(run.step(change, Step::Approve), "done");
        assert_eq!(run.step(change, Step::Revert), "done");
        assert!(has_warning(&run, change) && run.table("notes").contains_key(key));
        run.empty_tables();
        assert_eq!(run.tables_with_rows().len(), 1);
    }
}

#[test]
fn whole_rows_need_no_approval() {
    let restore_main: Act = |context| context.put("notes", b"a", br#"{"owner":"Ada"}"#);
    let restore_color: Act = |context| context.put("colors", b"a", br#"{"color":"red"}"#);
    let delete_both: Act = |context| DELETE_MAIN(context).and_then(|()| DELETE_COLOR(context));
    let without_color: Act = |context| {
        context.put("notes", b"b", b"{}")?;
        context.delete("colors", b"b")
    };
    type Case<'a> = (&'a [Act], &'a [(&'a str, &'a str)]);
    let cases: [Case<'_>; 6] = [
        (&[delete_both], &[]),
        (&[DELETE_MAIN, DELETE_COLOR], &[]),
        (&[DELETE_COLOR, DELETE_MAIN], &[]),
        (&[DELETE_MAIN, restore_main], &[("a", WHOLE)]),
        (&[DELETE_COLOR, restore_color], &[("a", WHOLE)]),
        (&[without_color], &[("a", WHOLE), ("b", "{}")]),
    ];
    for (actions, expected) in cases {
        let (mut run, change) = switched(Level(3), split_by_fields(), Safeguards::default());
        actions.iter().for_each(|act| apply(&mut run, *act));
        assert_eq!(run.step(change, Step::Revert), "done");
        assert_eq!(run.table("notes"), documents(expected));
        assert!(!has_warning(&run, change));
    }
}

#[test]
fn automatic_revert_records_partial_rows() {
    let safeguards = Safeguards {
        confirm_within_ms: Some(1000),
        ..Safeguards::default()
    };
    let (mut run, change) = switched(Level(3), split_by_fields(), safeguards);
    apply(&mut run, DELETE_MAIN);
    run.time += 1000;
    run.control(Body::Tick);
    assert_eq!(run.machine.catalog().changes[&change].stage, Stage::Reverted);
    assert!(has_warning(&run, change));
}

#[test]
fn level_raise_finds_earlier_partial_rows() {
    for (actions, outcome) in [(&[DELETE_MAIN][..], "step_refused"), (&[], "done")] {
        let (mut run, change) = switched(Level(2), split_by_fields(), Safeguards::default());
        actions.iter().for_each(|act| apply(&mut run, *act));
        assert_eq!(run.machine.catalog().moving("notes").unwrap().moves[0].failed, 0);
        enable(&mut run, Feature::PartialRows);
        assert_eq!(run.step(change, Step::Revert), "step_refused", "the search is running");
        while run.move_rows(10) {}
        assert_eq!(run.table("colors").len(), 1);
        assert_eq!(run.step(change, Step::Revert), outcome);
    }
}

#[test]
fn repeated_field_blocks_the_switch() {
    for (level, is_raised, failed) in [(4, false, 0), (4, true, 2), (5, false, 2)] {
        let mut run = Run::with_notes_at(
            Level(level),
            &[("a", r#"{"color":"red","color":"blue"}"#), ("b", WHOLE)],
        );
        let change = run.plan_moves(&["notes", "colors"], split_by_fields(), false);
        while run.move_rows(10) {}
        if is_raised {
            enable(&mut run, Feature::RepeatedFields);
            while run.move_rows(10) {}
        }
        assert_eq!(
            blocking_moves(&run, change).iter().map(|it| it.failed).sum::<u64>(),
            failed
        );
        run.notes.act = Some(|context| context.put("notes", b"a", WHOLE.as_bytes()));
        run.outcome("put", "");
        assert_eq!(run.step(change, Step::Switch), "done");
    }
}
