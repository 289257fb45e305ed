//! Tests of the level routes when members run different binaries.

use machine::{Body, ChangeId, Decision, Index, Level, Moves, Node, RunningMoves, TableId, Version};
use serde_json::json;

use crate::fake::{Fake, ME, OTHER, node};
use crate::http_client::TestResponse;
use crate::{TestEdge, serve};

/// Serves a node that supports level 2, in a cluster whose other voter supports levels up to `other`.
async fn serve_with_peer_level(other: u16) -> TestEdge {
    let served = serve(Fake::leading()).await;
    let knows = |name: &str, level: u16| Node {
        nonce: u64::from(name.as_bytes()[0]),
        level_max: Level(level),
        ..node(name, String::new())
    };
    let nodes = [(ME, knows("a", 2)), (OTHER, knows("b", other))];
    served
        .fake
        .change_with(|state| state.catalog.cluster.nodes = nodes.into());
    served
}

async fn raise(served: &TestEdge, requested: serde_json::Value) -> TestResponse {
    served.http.post("/v1/level/raise", &requested.to_string()).await
}

#[tokio::test]
async fn dry_run_validates_raise_without_writing() {
    for dry_run in [true, false] {
        let served = serve_with_peer_level(1).await;
        for (without, reason) in [(vec![], "level raise --without b"), (vec!["b"], "no quorum")] {
            let response = raise(&served, json!({"without": without, "dry_run": dry_run})).await;
            assert_eq!(response.problem(), (409, "change_refused".into()));
            assert!(response.text().contains(reason), "{}", response.text());
        }
        assert_eq!(served.fake.state.lock().bodies, []);
    }
    let served = serve_with_peer_level(2).await;
    let response = raise(&served, json!({"dry_run": true})).await;
    assert_eq!(
        (response.status, response.json()),
        (200, json!({"index": 10, "level": 2}))
    );
    assert_eq!(served.fake.state.lock().bodies, []);
    assert_eq!(raise(&served, json!({})).await.status, 200);
    assert_eq!(served.fake.state.lock().bodies, [Body::RaiseLevel(Level(2))]);
}

#[tokio::test]
async fn only_raise_to_level_4_warns_about_moves() {
    for (level, switched, remedy) in [
        (2, true, None),
        (3, false, Some("change abort 9")),
        (3, true, Some("change revert 9 --dry-run")),
    ] {
        let served = serve_with_peer_level(4).await;
        let running = RunningMoves {
            change: ChangeId(9),
            to: Version(2),
            moves: Vec::new(),
            links: TableId(2),
            switched,
            approved: false,
            paused: false,
            rate: 1,
        };
        let moves = Moves {
            running: Some(running),
            ..Moves::default()
        };
        served.fake.change_with(|state| {
            state.catalog.cluster.level = Level(level);
            state.catalog.cluster.nodes.get_mut(&ME).unwrap().level_max = Level(4);
            state.catalog.moves.insert("ledger".into(), moves);
        });
        for dry_run in [true, false] {
            let response = raise(&served, json!({"dry_run": dry_run})).await;
            assert_eq!(response.status, 200, "{}", response.text());
            let body = response.json();
            match remedy {
                Some(remedy) => assert!(body["warnings"][0].to_string().contains(remedy), "{body}"),
                None => assert_eq!(body.get("warnings"), None),
            }
        }
    }
}

#[tokio::test]
async fn hold_fails_if_any_member_fails() {
    let served = serve_with_peer_level(2).await;
    let refused = Decision::Refused {
        code: "node_invalid",
        reason: "its name is too long".into(),
    };
    let decisions = [Ok(Decision::Done { index: Index(11) }), Ok(refused)];
    served.fake.state.lock().decisions.extend(decisions);
    let response = served.http.post("/v1/level/hold", "").await;
    assert_eq!(response.problem(), (409, "change_refused".into()));
    assert!(response.text().contains("its name is too long"), "{}", response.text());
}
