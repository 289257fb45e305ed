//! The entries that record rejected requests in the audit stream.

use credentials::Authority;
use machine::log::codec::Codec;
use machine::{
    ANONYMOUS, Applications, Body, Call, CallError, CallOutcome, ChangeId, Code, Context, Decision, Entry, EventView,
    Holder, Index, LEVEL_MAX, Machine, Manifest, Output, Row, Stage, StateError, StateRead, StateTxn, TableId, TimeMs,
    World, refused,
};
use serde_json::json;

use crate::fake::{Fake, ME, change};
use crate::{TestEdge, serve};

/// Serves a cluster in which `anonymous` may see the status and nothing else that these tests request.
async fn restricted() -> TestEdge {
    let fake = Fake::leading();
    fake.change_with(|state| {
        state.catalog.changes.insert(ChangeId(9), change(Stage::Preparing));
        state.catalog.voters = [ME].into();
        let cluster = &mut state.catalog.cluster;
        (cluster.level, cluster.access.required) = (LEVEL_MAX, true);
        let roles = ["gateway".to_owned()].into();
        cluster.access.assignments.insert(Holder::from(ANONYMOUS), roles);
    });
    serve(fake).await
}

/// Sends a request that must be rejected, and returns the only entry that the node proposed.
async fn proposed(served: &TestEdge, method: &str, path: &str, body: &str) -> Body {
    let rejection = Ok(refused("permission_denied", "rejected by apply"));
    served.fake.change_with(|state| state.decisions.push_back(rejection));
    let response = served.http.call(method, path, &[], body.as_bytes()).await;
    assert_eq!(response.problem(), (401, "unauthenticated".into()), "{path}");
    let mut entries = served.fake.change_with(|state| std::mem::take(&mut state.bodies));
    assert_eq!(entries.len(), 1, "{path}");
    entries.remove(0)
}

#[tokio::test]
async fn large_requests_make_small_entries() {
    let served = restricted().await;
    let (name, text) = ("n".repeat(4000), "x".repeat(8000));
    let now_ms = served.environment.clock.wall_ms();
    let authority = |number| Authority::make(&format!("ca-{number}"), 1, now_ms).unwrap().certificate;
    let authorities: String = (0..20).map(authority).collect();
    for (path, body) in [
        (format!("/v1/apps/{name}/tables/{name}/purge"), json!({})),
        ("/v1/apps/ledger/remove".to_owned(), json!({"reason": text})),
        (
            "/v1/apps/ledger/timers/failed/cancel".to_owned(),
            json!({"keys": [text]}),
        ),
        ("/v1/changes/9/abort".to_owned(), json!({"reason": text})),
        ("/v1/members".to_owned(), json!({"voters": ["one"], "reason": text})),
        (format!("/v1/streams/{name}/trim"), json!({"before": 1})),
        ("/v1/tls".to_owned(), json!({"trust": authorities})),
    ] {
        let (time, body) = (TimeMs(0), proposed(&served, "POST", &path, &body.to_string()).await);
        let bytes = Entry { time, body }.to_bytes().len();
        assert!(bytes < 1200, "{bytes} bytes for {path}");
    }
}

#[tokio::test]
async fn accepted_entry_is_not_reported_as_rejected() {
    // The fake accepts every entry, as apply does if the caller has just been granted the permission.
    let response = restricted().await.http.post("/v1/apps/ledger/purge", "").await;
    assert_eq!(response.problem().1, "outcome_unknown");
}

/// An empty state that fails the test if an entry writes to it or runs a command.
struct Untouched;

impl StateRead for Untouched {
    fn get(&self, _: TableId, _: &[u8]) -> Result<Option<Row>, StateError> {
        Ok(None)
    }

    fn scan(
        &self,
        _: TableId,
        _: &[u8],
        _: Option<&[u8]>,
        _: bool,
        _: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), StateError> {
        Ok(())
    }
}

impl StateTxn for Untouched {
    fn put(&mut self, table: TableId, _: &[u8], _: Row) {
        panic!("wrote to {table:?}");
    }

    fn delete(&mut self, table: TableId, _: &[u8]) {
        panic!("deleted from {table:?}");
    }

    fn emit(&mut self, stream: &str, _: EventView<'_>) {
        panic!("emitted to {stream}");
    }
}

impl Applications for Untouched {
    fn call(&mut self, _: &Manifest, _: &Code, _: Call<'_>, _: &mut dyn Context) -> Result<CallOutcome, CallError> {
        panic!("ran a command");
    }

    fn end_entry(&mut self) {}
}

#[tokio::test]
async fn placeholder_entries_fail_even_with_permission() {
    let served = restricted().await;
    for (method, path, expected) in [
        ("POST", "/v1/apps/ledger/conversion", "no_conversion"),
        ("POST", "/v1/apps/ledger/remove", "reason_too_long"),
        ("POST", "/v1/apps/ledger/timers/failed/cancel", "malformed"),
        ("POST", "/v1/changes/9/without", "step_refused"),
        ("PUT", "/v1/collections/books", "meter_unknown"),
        ("POST", "/v1/level/hold", "node_invalid"),
        ("POST", "/v1/level/raise", "level_out_of_order"),
        ("POST", "/v1/level/release", "node_invalid"),
        ("POST", "/v1/members", "members_invalid"),
        ("POST", "/v1/members/one", "members_invalid"),
        ("POST", "/v1/streams/ledger.transfers/trim", "unknown_stream"),
    ] {
        let mut catalog = served.fake.state.lock().catalog.clone();
        if path.ends_with("/remove") {
            catalog.changes.clear();
        }
        // Apply checks no permission for an entry without a caller.
        let (time, body) = (TimeMs(0), proposed(&served, method, path, "").await);
        let mut machine = Machine::of(catalog.clone(), Index(10), time);
        let mut world = World {
            txn: &mut Untouched,
            applications: &mut Untouched,
            converter: &mut Untouched,
            rehearser: None,
            level_max: LEVEL_MAX,
        };
        let output = machine.apply(Index(11), &Entry { time, body }.to_bytes(), &mut world);
        assert!(
            matches!(&output, Ok(Output::Decision(Decision::Refused { code, .. })) if *code == expected),
            "{path}: {output:?}"
        );
        assert_eq!(**machine.catalog(), catalog, "{path}");
    }
}
