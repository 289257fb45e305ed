//! Tests of forcing a version to become active without a log entry.

use super::*;

/// Forces a version. Returns the codes with which a normal plan would be rejected, or an error if the version cannot be
/// forced.
fn force(run: &mut Run, version: u32, shape: u16, converts: &[u16]) -> Result<Vec<&'static str>, &'static str> {
    force_manifest(run, Run::manifest(version, shape, converts))
}

fn force_manifest(run: &mut Run, manifest: Manifest) -> Result<Vec<&'static str>, &'static str> {
    let code = |refusal: Decision| match refusal {
        Decision::Refused { code, .. } => code,
        other => panic!("{other:?}"),
    };
    let forced = run.machine.force_version(manifest, Contract::default(), Code::Native);
    forced
        .map(|refusals| refusals.into_iter().map(code).collect())
        .map_err(code)
}

#[test]
fn forced_version_activates_without_log_entry() {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    run.outcome("put", "a one");
    let applied = run.machine.applied();
    assert_eq!(force(&mut run, 2, 2, &[1]), Ok(vec![]));
    assert_eq!(run.machine.applied(), applied);
    assert_eq!(run.outcome("put", "b two"), "applied ");
    assert_eq!(run.stored("a"), "one in shape 1");
    assert_eq!(run.stored("b"), "2/two in shape 2");
    assert_eq!(run.outcome("put", "a three"), "applied 2/one");
    // A forced version cannot be reverted, so writes need not be convertible back.
    assert_eq!(run.outcome("put", "a bad"), "applied 2/three");
}

#[test]
fn forcing_ends_running_change_unless_rejected() {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    let planned = run.planned(2, 1, &[]);
    assert_eq!(force(&mut run, 3, 1, &[]), Ok(vec![]));
    let stage = |run: &Run, change| run.machine.catalog().changes[&change].stage;
    assert_eq!(stage(&run, planned), Stage::Aborted);
    let switched = run.switched(4, 1, &[]);
    let before = run.machine.catalog().clone();
    assert_eq!(force(&mut run, 5, 2, &[]), Err("shape_not_converted"));
    assert_eq!(*run.machine.catalog(), before, "the catalog must be unchanged");
    assert_eq!(force(&mut run, 5, 1, &[]), Ok(vec![]));
    assert_eq!(stage(&run, switched), Stage::Finalized);
}

#[test]
fn forcing_reports_overridden_rejections() {
    let mut run = Run::new();
    run.switched(2, 1, &[]);
    run.outcome("put", "a one");
    assert_eq!(force(&mut run, 1, 1, &[]), Ok(vec!["version_not_newer"]));
    assert_eq!(run.outcome("put", "a two"), "applied one");
    let mut other = Run::manifest(2, 1, &[]);
    other.commands.clear();
    assert_eq!(
        force_manifest(&mut run, other),
        Ok(vec!["version_reused", "commands_dropped"])
    );
    assert_eq!(run.outcome("put", "a three"), "failed unknown_command");
}

#[test]
fn requests_are_readable_without_applying() {
    let request = Request {
        caller: None,
        request_key: None,
        idempotency_key: None,
        application: "notes".into(),
        command: "put".into(),
        version: 1,
        payload: Bytes::from_static(b"a one"),
    };
    let bytes = |body| Entry { time: TimeMs(1), body }.to_bytes();
    let requests = bytes(Body::Requests(vec![request.clone(), request.clone()]));
    assert!(RequestView::is_request_entry(&requests));
    let seen = RequestView::all(&requests).unwrap().unwrap();
    assert_eq!(
        seen.iter().map(RequestView::to_request).collect::<Vec<_>>(),
        [request.clone(), request]
    );
    assert!(RequestView::all(&requests[..requests.len() - 1]).is_err());
    let tick = bytes(Body::Tick);
    assert!(!RequestView::is_request_entry(&tick) && RequestView::all(&tick).unwrap().is_none());
    assert!(!RequestView::is_request_entry(&[]));
}

#[test]
fn forcing_stores_row_schemas_from_level_4() {
    for (level, is_stored) in [(3, false), (4, true)] {
        let mut run = Run::with_notes_at(Level(level), &[]);
        let contract = Contract {
            row_schemas: [("notes".into(), RowSchema::new(r#"{"type":"object"}"#.into()))].into(),
            ..Contract::default()
        };
        let forced = run
            .machine
            .force_version(Run::manifest(2, 1, &[]), contract, Code::Native);
        assert_eq!(forced, Ok(vec![]));
        let schema = run.machine.catalog().row_schema("notes", Version(2), "notes");
        assert_eq!(schema.is_some(), is_stored);
    }
}
