//! Tests that a preview predicts the result of its plan.

use super::*;
use crate::change::{Preview, Verdict, preview};

fn plan_of(manifest: Manifest, finalize: bool) -> PlanApplication {
    PlanApplication {
        manifest,
        code: Code::Native,
        finalize,
    }
}

fn preview_of(run: &Run, plan: &PlanApplication, safeguards: Safeguards) -> Preview {
    preview(run.machine.catalog(), plan, &safeguards)
}

/// Returns the name and verdict of every check that was not met.
fn findings(preview: &Preview) -> Vec<(&'static str, Verdict)> {
    let unmet = preview.checks.iter().filter(|check| check.verdict != Verdict::Met);
    unmet.map(|check| (check.name, check.verdict)).collect()
}

const ON_TRAP: Safeguards = Safeguards {
    confirm_within_ms: None,
    revert_on_trap: true,
    refusals_max: None,
    allow_breaking: None,
    rehearse: None,
    verify_data: false,
    contract: None,
    thorough: false,
    replace: false,
    skip_scan: false,
    formats: crate::formats::FormatOptions::NONE,
};

#[test]
fn plan_rejection_matches_first_failed_check() {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    let mut unnamed = Run::manifest(2, 1, &[]);
    unnamed.application = "No Name".into();
    let mut dropping = Run::manifest(1, 2, &[]);
    dropping.commands.pop();
    let mut other = Run::manifest(1, 1, &[]);
    other.about = "other".into();
    let module = Code::Wasm {
        module: Digest([1; 32]),
        meter: MeterNumber(2),
    };
    let metered = PlanApplication {
        code: module,
        ..plan_of(Run::manifest(2, 1, &[]), false)
    };
    let finalized = plan_of(Run::manifest(2, 1, &[]), true);
    let impatient = Safeguards {
        confirm_within_ms: Some(0),
        revert_on_trap: false,
        refusals_max: None,
        allow_breaking: None,
        rehearse: None,
        verify_data: false,
        contract: None,
        thorough: false,
        replace: false,
        skip_scan: false,
        formats: crate::formats::FormatOptions::NONE,
    };
    let good = plan_of(Run::manifest(2, 1, &[]), false);
    for (plan, safeguards, refused) in [
        (plan_of(unnamed, false), ON_TRAP, &["manifest"][..]),
        (
            plan_of(dropping, false),
            ON_TRAP,
            &["newer", "number", "commands", "shapes"],
        ),
        (plan_of(other, false), ON_TRAP, &["newer", "number"]),
        (metered, ON_TRAP, &["module"]),
        (finalized, ON_TRAP, &["safeguards"]),
        (good.clone(), impatient, &["safeguards"]),
    ] {
        let preview = preview_of(&run, &plan, safeguards.clone());
        let of: Vec<&str> = findings(&preview)
            .into_iter()
            .filter(|(_, verdict)| *verdict == Verdict::Refused)
            .map(|(name, _)| name)
            .collect();
        assert_eq!(of, refused);
        let Decision::Refused { reason, code } =
            run.control(Body::PlanWithSafeguards(PlanWithSafeguards { plan, safeguards }))
        else {
            panic!("the plan was accepted, but the dry run predicted {refused:?}");
        };
        let first = preview.checks.iter().find(|check| check.verdict == Verdict::Refused);
        assert_eq!(
            first.map(|check| (&check.what, check.code)),
            Some((&reason, Some(code)))
        );
    }
    let preview = preview_of(&run, &good, ON_TRAP);
    assert_eq!(findings(&preview), []);
    let planned = run.control(Body::PlanWithSafeguards(PlanWithSafeguards {
        plan: good.clone(),
        safeguards: ON_TRAP,
    }));
    assert!(matches!(planned, Decision::Planned(_)));
    assert_eq!(
        findings(&preview_of(&run, &good, ON_TRAP)),
        [("no_other_change", Verdict::Refused)]
    );
}

#[test]
fn missing_module_is_pending() {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    let code = Code::Wasm {
        module: Digest([1; 32]),
        meter: MeterNumber(1),
    };
    let plan = PlanApplication {
        code,
        ..plan_of(Run::manifest(2, 1, &[]), false)
    };
    let preview = preview_of(&run, &plan, ON_TRAP);
    assert_eq!(findings(&preview), [("module", Verdict::Pending)]);
}

#[test]
fn preview_warns_of_removals_and_finalization() {
    let mut run = Run::new();
    let mut first = Run::manifest(1, 1, &[]);
    first.queries = vec!["all".into(), "some".into()];
    let Decision::Planned(change) = run.plan_manifest(first) else {
        panic!("the plan was rejected");
    };
    run.ready(1, change);
    run.ready(2, change);
    assert_eq!(run.step(change, Step::Switch), "done");
    let mut bare = Run::manifest(2, 1, &[]);
    bare.queries = vec!["some".into(), "more".into()];
    bare.streams.clear();
    bare.tables.clear();
    let preview = preview_of(&run, &plan_of(bare, true), Safeguards::default());
    let warned = ["queries", "streams", "way_back", "tables"].map(|name| (name, Verdict::Warning));
    assert_eq!(findings(&preview), warned);
    let queries = preview.checks.iter().find(|check| check.name == "queries");
    assert!(
        queries.is_some_and(|check| check.what.contains("removes all,")),
        "{preview:?}"
    );
}

#[test]
fn preview_lists_steps_and_revert_conditions() {
    let mut run = Run::new();
    let names = |preview: &Preview| -> Vec<&'static str> { preview.steps.iter().map(|step| step.name).collect() };
    let install = preview_of(&run, &plan_of(Run::manifest(1, 1, &[]), false), Safeguards::default());
    assert_eq!(
        (install.from, names(&install)),
        (None, vec!["plan", "prepare", "switch"])
    );
    run.switched(1, 1, &[]);
    let safeguard_state = Safeguards {
        confirm_within_ms: Some(600_000),
        revert_on_trap: true,
        refusals_max: None,
        allow_breaking: None,
        rehearse: None,
        verify_data: false,
        contract: None,
        thorough: false,
        replace: false,
        skip_scan: false,
        formats: crate::formats::FormatOptions::NONE,
    };
    let reshaping = plan_of(Run::manifest(2, 2, &[1]), false);
    let upgrade = preview_of(&run, &reshaping, safeguard_state);
    assert_eq!(upgrade.from, Some(Version(1)));
    assert_eq!(names(&upgrade), ["plan", "prepare", "switch", "keep", "finalize"]);
    assert!(
        upgrade.steps[2].what.ends_with("notes from shape 1 to 2"),
        "{upgrade:?}"
    );
    let keep = "the change is reverted automatically at the first command on which version 2 traps and version 1 does not; unless it is \
                confirmed within 600 s of log time";
    assert_eq!(upgrade.steps[3].what, keep);
    let tried = Safeguards {
        rehearse: Some(RehearsalPlan {
            commands: 5,
            for_ms: 0,
            one_in: 1,
            differences_max: 0,
            expected: Vec::new(),
        }),
        verify_data: true,
        ..ON_TRAP
    };
    let tried = preview_of(&run, &plan_of(Run::manifest(2, 1, &[]), false), tried);
    assert_eq!(names(&tried)[2..4], ["verify", "rehearse"]);
    for step in &tried.steps[2..4] {
        // There are two nodes.
        assert!(step.what.contains("on the follower"), "{}", step.what);
    }
    let final_at_once = preview_of(&run, &plan_of(Run::manifest(2, 1, &[]), true), Safeguards::default());
    assert_eq!(names(&final_at_once), ["plan", "prepare", "switch"]);
}

#[test]
fn breaking_change_requires_recorded_reason() {
    let mut run = Run::at(Level(2));
    run.switched(1, 1, &[]);
    let mut dropping = Run::manifest(2, 1, &[]);
    dropping.commands.pop();
    let plan = plan_of(dropping, true);
    let because = |bytes: usize| Safeguards {
        allow_breaking: Some("w".repeat(bytes)),
        ..Safeguards::default()
    };
    let harmless = preview_of(&run, &plan_of(Run::manifest(2, 1, &[]), false), because(3));
    let message = harmless.checks.iter().find(|check| check.name == "breaking");
    assert!(message.is_some_and(|check| check.verdict == Verdict::Met && check.what.contains("not needed")));
    let refused = findings(&preview_of(&run, &plan, Safeguards::default()));
    assert!(refused.contains(&("commands", Verdict::Refused)), "{refused:?}");
    for bytes in [0, crate::limits::REASON_BYTES_MAX + 1] {
        let refused = findings(&preview_of(&run, &plan, because(bytes)));
        assert!(refused.contains(&("safeguards", Verdict::Refused)), "{refused:?}");
    }
    let allowed = preview_of(&run, &plan, because(crate::limits::REASON_BYTES_MAX));
    let names: Vec<&str> = findings(&allowed).into_iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["breaking", "way_back"]);
    let planned = run.control(Body::PlanWithSafeguards(PlanWithSafeguards {
        plan,
        safeguards: because(3),
    }));
    let Decision::Planned(change) = planned else {
        panic!("{planned:?}");
    };
    let history = &run.machine.catalog().changes[&change].history;
    let planned = ChangeEventKind::Planned {
        application: "notes".into(),
        from: Some(Version(1)),
        to: Version(2),
        breaks: vec![Break::Command {
            name: "refuse".into(),
            version: 1,
        }],
        allowed: "www".into(),
    };
    assert_eq!(history[0].kind, planned);
    run.ready(1, change);
    run.ready(2, change);
    assert_eq!(run.step(change, Step::Switch), "done");
    assert_eq!(run.outcome("refuse", "a"), "failed unknown_command");
}

#[test]
fn lossy_revert_warns_below_level_4() {
    for (level, manifest, finalize, warns) in [
        (3, Run::manifest(2, 2, &[1]), false, true),
        (3, Run::manifest(2, 2, &[1]), true, false),
        (3, Run::manifest(2, 1, &[]), false, false),
        (4, Run::manifest(2, 2, &[1]), false, false),
    ] {
        let mut run = Run::at(Level(level));
        run.switched(1, 1, &[]);
        let preview = preview_of(&run, &plan_of(manifest, finalize), Safeguards::default());
        let names_table = preview.steps.iter().any(|step| step.undo.contains("table notes"));
        assert_eq!(names_table, warns, "{preview:?}");
    }
}

#[test]
fn preview_reports_reverted_values() {
    let mut run = Run::at(Level(4));
    run.switched(1, 1, &[]);
    let change = run.switched(2, 2, &[1]);
    run.outcome("put", "a two");
    assert_eq!(run.step(change, Step::Revert), "done");
    let preview = preview_of(&run, &plan_of(Run::manifest(3, 2, &[1]), false), ON_TRAP);
    assert_eq!(findings(&preview), []);
    let check = preview.checks.iter().find(|check| check.name == "remainders").unwrap();
    assert!(check.what.contains("app remainders notes notes"), "{check:?}");
}

#[test]
fn finalization_promises_report_from_level_4() {
    for (level, is_promised) in [(3, false), (4, true)] {
        let run = Run::with_notes_at(Level(level), &[]);
        let preview = preview_of(&run, &plan_of(Run::manifest(2, 2, &[1]), true), Safeguards::default());
        let warning = preview.checks.iter().find(|check| check.name == "way_back").unwrap();
        assert_eq!(warning.what.contains("reported afterwards"), is_promised, "{warning:?}");
    }
}

#[test]
fn skipped_move_warns_from_level_4() {
    for (level, warns) in [(3, false), (4, true)] {
        let run = Run::with_notes_at(Level(level), &[]);
        let mut manifest = Run::manifest(3, 1, &[]);
        manifest.tables.push(TableSpec {
            name: "colors".into(),
            ..manifest.tables[0].clone()
        });
        let skipped = TableMove {
            from: "shades".into(),
            to: "colors".into(),
            since: Version(2),
            forward: Direction::default(),
            back: Direction::default(),
        };
        let contract = Some(Box::new(Contract {
            moves: vec![skipped],
            ..Contract::default()
        }));
        let preview = preview_of(&run, &plan_of(manifest, false), Safeguards { contract, ..ON_TRAP });
        let expected = Vec::from_iter(warns.then_some(("tables", Verdict::Warning)));
        assert_eq!(findings(&preview), expected, "{preview:?}");
    }
}

#[test]
fn reinstallation_reports_an_interrupted_purge() {
    for (level, is_purged, expected) in [
        (Level(4), true, Some(Verdict::Warning)),
        (LEVEL_MAX, true, Some(Verdict::Refused)),
        (LEVEL_MAX, false, None),
    ] {
        let mut run = Run::with_notes_at(level, &[]);
        for row in 0..=crate::limits::PURGE_ROWS_MAX {
            run.outcome("put", &format!("k{row} v"));
        }
        run.remove("notes", "");
        if is_purged {
            run.purge();
        }
        run.machine.catalog_mut().cluster.level = LEVEL_MAX;
        let preview = preview_of(&run, &plan_of(Run::manifest(2, 1, &[]), false), Safeguards::default());
        let check = preview.checks.iter().find(|check| check.name == "purge");
        assert_eq!(check.map(|it| it.verdict), expected);
    }
}
