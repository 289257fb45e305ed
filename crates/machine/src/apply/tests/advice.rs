//! Tests that a rejection suggests exactly the steps that the change accepts in its current stage.

use super::*;

/// Plans an upgrade from version 1 to version 2, and advances it to `stage`.
fn at(stage: Stage) -> (Run, ChangeId) {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    let change = match stage {
        Stage::Switched => run.switched(2, 2, &[1]),
        Stage::Preparing | Stage::Ready | Stage::Finalized | Stage::Aborted | Stage::Reverted => {
            run.planned(2, 2, &[1])
        }
    };
    if stage == Stage::Ready {
        run.ready(1, change);
        run.ready(2, change);
    }
    assert_eq!(run.machine.catalog().changes[&change].stage, stage);
    (run, change)
}

fn reason(decision: Decision) -> String {
    match decision {
        Decision::Refused { reason, .. } => reason,
        other => panic!("not refused: {other:?}"),
    }
}

#[test]
fn rejection_suggests_only_valid_steps() {
    for stage in [Stage::Preparing, Stage::Ready, Stage::Switched] {
        for (word, step) in [
            ("finalize", Step::Finalize),
            ("revert", Step::Revert),
            ("abort", Step::Abort),
        ] {
            let (mut run, change) = at(stage);
            let message = reason(run.plan(3, 2, &[1]));
            let removal = RemoveApplication {
                application: "notes".into(),
                reason: String::new(),
            };
            assert_eq!(reason(run.control(Body::RemoveApplication(removal))), message);
            let taken = run.step(change, step) == "done";
            assert_eq!(message.contains(word), taken, "{word}: {message}");
        }
    }
}

#[test]
fn rejected_step_names_stage_once() {
    let (mut run, change) = at(Stage::Switched);
    assert_eq!(run.step(change, Step::Finalize), "done");
    let revert = ChangeStep {
        change,
        step: Step::Revert,
        reason: String::new(),
    };
    let message = reason(run.control(Body::ChangeStep(revert)));
    assert_eq!(message.matches("finalized").count(), 1, "{message}");
    assert!(message.contains("it is permanent"), "{message}");
}
