use std::sync::Arc;

use edge::EdgeOptions;
use machine::{
    AutomaticRevert, Body, Catalog, Change, ChangeId, Code, Contract, Decision, Digest, Failure, FailureCode, Index,
    Level, MeterNumber, NodeId, PlanWithSafeguards, Raise, ReadError, Readiness, RevertCause, SafeguardState,
    Safeguards, Stage, Step, Stop, Subject, TimeMs, TransformError,
};
use serde_json::{Value, json};

use crate::fake::{Fake, change};
use crate::{serve, serve_with};

fn plan(code: Value) -> Value {
    json!({"manifest": {"application": "ledger", "version": 2, "commands": [{"name": "transfer"}]}, "code": code})
}

#[tokio::test]
async fn plan_is_logged_and_listed() {
    let served = serve(Fake::leading()).await;
    let digest = Digest::of(b"module");
    let response = served
        .http
        .post("/v1/changes", &plan(json!({"module": digest.to_string()})).to_string())
        .await;
    assert_eq!(response.json(), json!({"change": 11}));
    let bodies = served.fake.state.lock().bodies.clone();
    let [
        Body::PlanWithSafeguards(PlanWithSafeguards {
            plan: planned,
            safeguards,
        }),
    ] = &bodies[..]
    else {
        panic!("{bodies:?}");
    };
    let on_trap = Safeguards {
        revert_on_trap: true,
        thorough: true,
        ..Safeguards::default()
    };
    assert_eq!(*safeguards, on_trap);
    assert_eq!((planned.manifest.version.0, planned.finalize), (2, false));
    assert_eq!(
        planned.code,
        Code::Wasm {
            module: digest,
            meter: MeterNumber(1)
        }
    );
    let shown = served.http.get("/v1/changes/11").await.json();
    assert_eq!(
        (&shown["id"], &shown["stage"], &shown["kind"]),
        (&json!(11), &json!("preparing"), &json!("application"))
    );
    assert_eq!(
        shown["blockers"].as_array().unwrap().len(),
        2,
        "no voter has reported: {shown}"
    );
    assert_eq!(shown["blockers"][0]["name"], "one");
    let list = served.http.get("/v1/changes").await.json();
    assert_eq!((&list["index"], &list["changes"][0]["id"]), (&json!(11), &json!(11)));
    let response = served.http.get("/v1/changes/12").await;
    assert_eq!(response.problem(), (404, "unknown_change".into()));
    let response = served.http.get("/v1/changes/x").await;
    assert_eq!(response.problem(), (400, "malformed".into()));
}

#[tokio::test]
async fn all_endpoint_lists_every_change_kind() {
    let raise = Change {
        stage: Stage::Finalized,
        subject: Subject::Level(Raise {
            from: Level(1),
            to: Level(2),
        }),
        ..change(Stage::Finalized)
    };
    let served = serve(Fake::leading()).await;
    served.fake.change_with(|state| {
        let changes = [(ChangeId(9), change(Stage::Switched)), (ChangeId(10), raise)];
        state.catalog.changes = changes.into();
    });
    let all = served.http.get("/v1/changes/all").await.json();
    let shown: Vec<_> = (0..2)
        .map(|position| {
            let change = &all["changes"][position];
            (change["id"].clone(), change["kind"].clone(), change["subject"].clone())
        })
        .collect();
    let expected = [
        (json!(9), json!("application"), json!("ledger from version 1 to 2")),
        (json!(10), json!("level"), json!("the cluster's level from 1 to 2")),
    ];
    assert_eq!(shown, expected, "{all}");
    let fields = |at: usize| json!(["application", "from", "to", "moves_approved"].map(|it| &all["changes"][at][it]));
    assert_eq!(fields(0), json!(["ledger", 1, 2, false]));
    assert_eq!(fields(1), json!([null, 1, 2, false]));
    assert_eq!(all["changes"][2], Value::Null);
    // Clients of the first release know only application changes.
    let list = served.http.get("/v1/changes").await.json();
    assert_eq!(
        (&list["changes"][0]["id"], &list["changes"][1]),
        (&json!(9), &Value::Null)
    );
}

#[tokio::test]
async fn dry_run_reports_checks_without_writing() {
    let served = serve(Fake::leading()).await;
    let digest = Digest::of(b"module");
    let plan = plan(json!({"module": digest.to_string()}));
    let found = served.http.post("/v1/changes/dry-run", &plan.to_string()).await.json();
    let names = |of: &str, part: &str| -> Vec<String> {
        let list = found[of].as_array().unwrap();
        list.iter().map(|one| one[part].as_str().unwrap().to_owned()).collect()
    };
    assert_eq!((&found["application"], &found["to"]), (&json!("ledger"), &json!(2)));
    assert!(names("checks", "name").contains(&"commands".to_owned()), "{found}");
    assert_eq!(names("steps", "name")[..2], ["plan", "prepare"]);
    let module = found["checks"]
        .as_array()
        .unwrap()
        .iter()
        .find(|check| check["name"] == "module");
    assert_eq!(module.unwrap()["verdict"], "pending", "{found}");
    assert!(served.fake.state.lock().bodies.is_empty());
    let mut dropping = plan.clone();
    dropping["manifest"]["commands"] = json!([{"name": "open"}]);
    let found = served
        .http
        .post("/v1/changes/dry-run", &dropping.to_string())
        .await
        .json();
    let checks = found["checks"].as_array().unwrap();
    let usage = checks.iter().find(|check| check["name"] == "usage");
    let message = usage.unwrap()["what"].as_str().unwrap();
    assert!(message.contains("transfer") && message.contains("7 times"), "{found}");
    let mut unnamed = plan.clone();
    unnamed["manifest"]["application"] = json!("No Name");
    let found = served
        .http
        .post("/v1/changes/dry-run", &unnamed.to_string())
        .await
        .json();
    assert_eq!(found["forecast"], "blocked");
    let response = served.http.post("/v1/changes/dry-run", "{}").await;
    assert_eq!(response.problem(), (400, "malformed".into()));
    // Arrays are rejected, because serde would fill the fields by position.
    let mut positional = plan.clone();
    positional["rehearse"] = json!([]);
    for body in [positional.to_string(), "[]".to_owned()] {
        let response = served.http.post("/v1/changes/dry-run", &body).await;
        assert_eq!(response.problem(), (400, "malformed".into()), "{body}");
    }
}

#[tokio::test]
async fn plan_with_uncompilable_program_is_rejected() {
    let compiled = |error: Option<TransformError>| {
        move |_: &Catalog, contract: &Contract| {
            let tried = || error.clone().map_or(Ok(()), Err);
            contract.programs().map(|(what, _)| (what, tried())).collect()
        }
    };
    let mut plan = plan(json!({"native": true}));
    plan["manifest"]["commands"] =
        json!([{"name": "transfer", "versions": [2], "upcasts": [{"from": 1, "to": 2, "program": "= ="}]}]);
    let (failed, untried) = (
        TransformError::message("no"),
        TransformError::Stop(Stop::Park("later".into())),
    );
    for (error, verdict, written) in [
        (Some(failed), "refused", 0),
        (Some(untried), "warning", 1),
        (None, "met", 1),
    ] {
        let options = EdgeOptions {
            program_check: Some(Arc::new(compiled(error))),
            ..EdgeOptions::default()
        };
        let served = serve_with(Fake::leading(), options).await;
        let found = served.http.post("/v1/changes/dry-run", &plan.to_string()).await.json();
        let checks = found["checks"].as_array().unwrap();
        let program = checks.iter().find(|check| check["name"] == "program").unwrap();
        assert_eq!(program["verdict"], verdict, "{found}");
        assert_eq!(found["forecast"] == "blocked", written == 0, "{found}");
        let response = served.http.post("/v1/changes", &plan.to_string()).await;
        if written == 0 {
            assert_eq!(response.problem(), (422, "manifest_invalid".into()));
            let reason = program["what"].as_str().unwrap();
            assert!(response.json()["detail"].as_str().unwrap().starts_with(reason));
        }
        assert_eq!(served.fake.state.lock().bodies.len(), written);
    }
}

#[tokio::test]
async fn plan_options_map_to_safeguards() {
    let served = serve(Fake::leading()).await;
    let safeguards = |confirm_within_ms, revert_on_trap| Safeguards {
        confirm_within_ms,
        revert_on_trap,
        refusals_max: None,
        allow_breaking: None,
        rehearse: None,
        verify_data: false,
        contract: None,
        thorough: true,
        replace: false,
        skip_scan: false,
        formats: machine::formats::FormatOptions::NONE,
    };
    let cases = [
        (
            json!({"confirm_within_ms": 600_000}),
            Some(safeguards(Some(600_000), true)),
        ),
        (
            json!({"confirm_within_ms": 1, "revert_on_trap": false}),
            Some(safeguards(Some(1), false)),
        ),
        (json!({"revert_on_trap": false}), None),
        (
            json!({"revert_on_trap": false, "refusals_max": 5}),
            Some(Safeguards {
                refusals_max: Some(5),
                ..safeguards(None, false)
            }),
        ),
        (json!({"finalize": true}), None),
        // The edge passes contradictory options on unchanged, and the cluster rejects them.
        (
            json!({"finalize": true, "revert_on_trap": true}),
            Some(safeguards(None, true)),
        ),
    ];
    for (requested, expected) in cases {
        let mut plan = plan(json!({"native": true}));
        plan.as_object_mut()
            .unwrap()
            .extend(requested.as_object().unwrap().clone());
        assert_eq!(served.http.post("/v1/changes", &plan.to_string()).await.status, 200);
        let body = served.fake.state.lock().bodies.pop();
        let found = match &body {
            Some(Body::PlanWithSafeguards(guarded)) => Some(guarded.safeguards.clone()),
            Some(Body::PlanApplication(_)) => None,
            other => panic!("{other:?}"),
        };
        assert_eq!(found, expected, "{requested}");
    }
}

#[tokio::test]
async fn change_record_shows_safeguards_and_revert() {
    let served = serve(Fake::leading()).await;
    let guarded = SafeguardState {
        safeguards: Safeguards {
            confirm_within_ms: Some(5),
            revert_on_trap: true,
            refusals_max: Some(3),
            allow_breaking: None,
            rehearse: None,
            verify_data: false,
            contract: None,
            thorough: false,
            replace: false,
            skip_scan: false,
            formats: machine::formats::FormatOptions::NONE,
        },
        deadline: Some(TimeMs(1005)),
        reverted: Some(AutomaticRevert {
            index: Index(8),
            position: 3,
        }),
        refusals: 2,
        cause: Some(RevertCause::Failed(
            "transfer".into(),
            Failure::new(FailureCode::FuelExhausted, "a detail"),
        )),
    };
    served.fake.change_with(|state| {
        state.catalog.changes.insert(ChangeId(9), change(Stage::Switched));
        state.catalog.changes.insert(ChangeId(10), change(Stage::Switched));
        state.catalog.safeguard_states.insert(ChangeId(9), guarded.clone())
    });
    let shown = served.http.get("/v1/changes/9").await.json();
    assert_eq!(shown["reverts_on_trap"], true);
    assert_eq!(shown["confirm_by_ms"], 1005);
    assert_eq!((&shown["refusals"], &shown["refusals_max"]), (&json!(2), &json!(3)));
    let cause = json!({"code": "fuel_exhausted", "command": "transfer", "detail": "a detail"});
    assert_eq!(shown["reverted"], json!({"index": 8, "command": 3, "cause": cause}));
    served.fake.change_with(|state| state.log_ahead_ms = 1_000);
    let shown = served.http.get("/v1/changes/9").await.json();
    assert_eq!(
        shown["confirm_by_ms"], 5,
        "the deadline should be in wall-clock time, not in log time, which is ahead"
    );
    let shown = served.http.get("/v1/changes/10").await.json();
    assert_eq!(shown["reverts_on_trap"], false);
    assert!(shown.get("confirm_by_ms").is_none() && shown.get("reverted").is_none());
}

#[tokio::test]
async fn invalid_plan_is_rejected_before_logging() {
    let served = serve(Fake::leading()).await;
    for (body, status, code) in [
        ("{".to_owned(), 400, "malformed"),
        (plan(json!({})).to_string(), 400, "malformed"),
        (plan(json!({"module": "abc"})).to_string(), 400, "malformed"),
        (
            plan(json!({"native": true})).to_string().replace("ledger", "Ledger!"),
            422,
            "manifest_invalid",
        ),
        (
            plan(json!({"native": true})).to_string().replace("commands", "comands"),
            400,
            "malformed",
        ),
    ] {
        let response = served.http.post("/v1/changes", &body).await;
        assert_eq!(response.problem(), (status, code.into()), "{body}");
    }
    assert!(served.fake.state.lock().bodies.is_empty());
    served.fake.state.lock().decisions.push_back(Ok(Decision::Refused {
        code: "version_not_newer",
        reason: "ledger is at version 2".into(),
    }));
    let response = served
        .http
        .post("/v1/changes", &plan(json!({"native": true})).to_string())
        .await;
    assert_eq!(response.problem(), (409, "change_refused".into()));
    assert!(response.text().contains("version_not_newer"));
}

#[tokio::test]
async fn steps_are_proposed_with_their_reason() {
    let served = serve(Fake::leading()).await;
    let response = served
        .http
        .post("/v1/changes/9/revert", r#"{"reason":"too slow"}"#)
        .await;
    assert_eq!(response.json(), json!({"change": 9, "index": 11}));
    assert_eq!(served.http.post("/v1/changes/9/finalize", "").await.status, 200);
    assert_eq!(served.http.post("/v1/changes/9/abort", "{}").await.status, 200);
    assert_eq!(served.http.post("/v1/changes/9/confirm", "").await.status, 200);
    assert_eq!(served.http.post("/v1/changes/9/approve", "").await.status, 200);
    let steps: Vec<(Step, String)> = served
        .fake
        .state
        .lock()
        .bodies
        .iter()
        .map(|body| match body {
            Body::ChangeStep(step) => (step.step, step.reason.clone()),
            other => panic!("{other:?}"),
        })
        .collect();
    let none = String::new;
    assert_eq!(
        steps,
        [
            (Step::Revert, "too slow".into()),
            (Step::Finalize, none()),
            (Step::Abort, none()),
            (Step::Confirm, none()),
            (Step::Approve, none())
        ]
    );
    let response = served.http.post("/v1/changes/9/revert", r#"{"raeson":"x"}"#).await;
    assert_eq!(response.problem(), (400, "malformed".into()));
}

#[tokio::test]
async fn new_node_catches_up_before_showing_catalog() {
    for path in [
        "/v1/changes/9",
        "/v1/changes/9/watch",
        "/v1/changes",
        "/v1/apps/ledger",
        "/v1/apps",
    ] {
        let served = serve(Fake::leading()).await;
        served.fake.change_with(|state| {
            state.catalog.changes.insert(ChangeId(9), change(Stage::Finalized));
            for _ in 0..2 {
                let unconfirmed = ReadError::Unconfirmed("no leader yet".into());
                state.confirmations.push_back(Err(unconfirmed));
            }
        });
        assert_eq!(served.http.get(path).await.status, 200, "{path}");
        assert!(served.fake.state.lock().confirmations.is_empty(), "{path} did not wait");
    }
}

#[tokio::test]
async fn compiling_node_withholds_its_stale_catalog() {
    for (is_loading_code, status) in [(true, 503), (false, 200)] {
        let served = serve(Fake::leading()).await;
        served.fake.change_with(|state| {
            state.parked = Some("a module is not ready".into());
            state.is_loading_code = is_loading_code;
            state.committed = state.applied.next();
            let unconfirmed = |_| Err(ReadError::Unconfirmed("no leader yet".into()));
            state.confirmations.extend((0..1000).map(unconfirmed));
        });
        assert_eq!(served.http.get("/v1/changes").await.status, status);
    }
}

#[tokio::test]
async fn watch_streams_updates_until_change_ends() {
    let served = serve(Fake::leading()).await;
    served
        .fake
        .change_with(|state| state.catalog.changes.insert(ChangeId(9), change(Stage::Preparing)));
    let mut open = served.http.open("GET", "/v1/changes/9/watch", &[], b"").await;
    let mut next = async || {
        open.record()
            .await
            .map(|line| serde_json::from_str::<Value>(&line).unwrap())
    };
    assert_eq!(next().await.unwrap()["stage"], "preparing");
    let step = |stage: Stage| {
        served.fake.change_with(|state| {
            let change = state.catalog.changes.get_mut(&ChangeId(9)).unwrap();
            change.stage = stage;
            change.readiness.insert(
                NodeId(1),
                Readiness::Ready {
                    instrumented: Digest::of(b"x"),
                },
            );
            state.applied = Index(state.applied.0 + 1);
        });
    };
    step(Stage::Ready);
    let record = next().await.unwrap();
    assert_eq!(
        (&record["stage"], &record["readiness"][0]["ready"]),
        (&json!("ready"), &json!(true))
    );
    step(Stage::Finalized);
    assert_eq!(next().await.unwrap()["stage"], "finalized");
    assert_eq!(next().await, None);

    let headers = [("Accept", "text/event-stream")];
    let response = served.http.call("GET", "/v1/changes/9/watch", &headers, b"").await;
    assert!(
        response.text().starts_with("id: 9\ndata: {\"id\":9"),
        "{}",
        response.text()
    );
    let headers = [headers[0], ("Last-Event-ID", "9")];
    let response = served.http.call("GET", "/v1/changes/9/watch", &headers, b"").await;
    assert_eq!(response.status, 204, "a reconnecting browser should get 204");
    let response = served.http.get("/v1/changes/8/watch").await;
    assert_eq!(response.problem(), (404, "unknown_change".into()));
}
