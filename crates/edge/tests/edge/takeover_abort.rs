//! Tests of aborting a takeover whose source is already fenced.

use machine::{Change, ChangeId, ClusterId, Index, PlanTakeover, Serving, Stage, Subject, Takeover};

use crate::fake::{Fake, change};
use crate::serve;

#[tokio::test]
async fn abort_after_the_handover_fails() {
    for (stage, decided, status) in [(Stage::Aborted, false, 200), (Stage::Switched, true, 409)] {
        let served = serve(Fake::leading()).await;
        let takeover = Takeover {
            plan: PlanTakeover {
                from: Vec::new(),
                cluster: ClusterId(2),
                hold_ms: 1,
                excluded: Vec::new(),
            },
            fence: Some(Index(5)),
            last: Default::default(),
            has_client_state: true,
            giving_up: None,
            decided,
            cleared: decided,
            before: Serving::Here,
            predecessors: Default::default(),
        };
        // The fake accepts the abort, as apply does until this cluster learns of the handover.
        let record = Change {
            subject: Subject::Takeover(takeover),
            ..change(stage)
        };
        let fake = &served.fake;
        fake.change_with(|state| drop(state.catalog.changes.insert(ChangeId(9), record)));
        assert_eq!(served.http.post("/v1/changes/9/abort", "").await.status, status);
    }
}
