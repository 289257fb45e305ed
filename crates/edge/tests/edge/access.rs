//! Tests of the access checks that the receiving node makes itself when credentials are required.

use client::wire::Code;
use client::wire::frames::{FromClient, FromServer, Get, Hello, Secret};
use credentials::TokenText;
use edge::limits::{REFUSALS_LOGGED_MAX, UNAUTHENTICATED_SLOTS_DIVISOR};
use edge::{EdgeOptions, Limits};
use machine::log::codec::Codec;
use machine::migration::model::journal::{JournalPosition, PageRequest};
use machine::{ANONYMOUS, Catalog, ClusterId, Digest, Holder, Level, ReadError, ScramKeys, TimeMs, Token, TokenId};
use tokio::io::AsyncReadExt;

use crate::fake::Fake;
use crate::framer::{FrameClient, hello};
use crate::observe::nonzero_samples;
use crate::{TestEdge, limits, serve_with};

/// Serves a cluster in which anonymous clients have the `reader` role.
async fn readable(connections_max: u32) -> TestEdge {
    let fake = Fake::leading();
    fake.put_row("accounts", "ada", "1");
    fake.change_with(|state| {
        let cluster = &mut state.catalog.cluster;
        (cluster.level, cluster.access.required) = (Level(2), true);
        cluster
            .access
            .assignments
            .insert(Holder::from(ANONYMOUS), ["reader".to_owned()].into());
    });
    let limits = Limits {
        connections_max,
        ..limits()
    };
    serve_with(
        fake,
        EdgeOptions {
            limits,
            ..EdgeOptions::default()
        },
    )
    .await
}

/// Makes the node lag, so that the next read catches up and finds all roles revoked.
fn lag(served: &TestEdge) {
    served.fake.change_with(|state| {
        let mut later = state.catalog.clone();
        later.cluster.access.assignments = Default::default();
        state.caught_up = Some(later);
    });
}

#[tokio::test]
async fn read_uses_permissions_after_catching_up() {
    let (served, row) = (readable(8).await, "/v1/apps/ledger/tables/accounts/rows/ada");
    assert_eq!(served.http.get(row).await.status, 200);
    lag(&served);
    assert_eq!(served.http.get(row).await.problem(), (401, "unauthenticated".into()));

    let served = readable(8).await;
    let (mut framer, _) = FrameClient::connect(&served.http).await;
    lag(&served);
    let get = Get {
        application: "ledger".into(),
        table: "accounts".into(),
        key: "ada".into(),
        stale: false,
    };
    for request in [FromClient::Get(get), FromClient::OpenSession] {
        let response = framer.request(1, request).await;
        assert!(
            matches!(&response, FromServer::Error(error) if error.code == Code::Unauthenticated),
            "{response:?}"
        );
    }
    assert!(served.fake.state.lock().bodies.is_empty());
}

#[tokio::test]
async fn journal_page_uses_permissions_after_catching_up() {
    let served = readable(8).await;
    lag(&served);
    let request = PageRequest {
        reader: ClusterId(1),
        from: JournalPosition::Switch,
        tables: Vec::new(),
        rows_max: 1,
    };
    let (path, body) = ("/v1/journals/ledger/pages", request.to_bytes());
    let response = served.http.call("POST", path, &[], &body).await;
    assert_eq!(response.problem(), (401, "unauthenticated".into()));
}

/// Adds the principal `bob` to the catalog, with the given token and roles.
pub fn with_bob(mut catalog: Catalog, token: &TokenText, roles: &[&str]) -> Catalog {
    let (hash, access) = (Digest(token.hash()), &mut catalog.cluster.access);
    let known = Token {
        principal: "bob".into(),
        hash,
        expires: None,
        created: TimeMs(0),
        scram: ScramKeys {
            stored: hash,
            server: hash,
        },
    };
    access.tokens.insert(TokenId::of(&hash), known);
    let roles = roles.iter().map(ToString::to_string);
    access.assignments.insert(Holder::from("bob"), roles.collect());
    catalog
}

/// Returns the error code, if any, when the token is used for an HTTP row read or a binary protocol handshake.
async fn refusal(served: &TestEdge, token: &TokenText, is_framed: bool) -> Option<Code> {
    if is_framed {
        let token = Some(Secret(token.reveal()));
        return match FrameClient::handshake(&served.http, Hello { token, ..hello() }).await.1 {
            FromServer::Error(error) => Some(error.code),
            _ => None,
        };
    }
    let (row, bearer) = (
        "/v1/apps/ledger/tables/accounts/rows/ada",
        format!("Bearer {}", token.reveal()),
    );
    let response = served.http.call("GET", row, &[("authorization", &bearer)], b"").await;
    (response.status != 200).then(|| serde_json::from_value(response.json()["code"].clone()).unwrap())
}

#[tokio::test]
async fn lagging_node_catches_up_before_denying() {
    let token = TokenText::make(1, &*environment::real::environment().chance);
    for (is_framed, knows_the_token) in [(false, false), (false, true), (true, false), (true, true)] {
        let served = readable(8).await;
        let last_word = if knows_the_token {
            Code::PermissionDenied
        } else {
            Code::Unauthenticated
        };
        if knows_the_token {
            served
                .fake
                .change_with(|state| state.catalog = with_bob(state.catalog.clone(), &token, &[]));
        }
        assert_eq!(refusal(&served, &token, is_framed).await, Some(last_word));
        served.fake.change_with(|state| {
            state.caught_up = Some(with_bob(state.catalog.clone(), &token, &["reader"]));
            state
                .confirmations
                .push_back(Err(ReadError::Unconfirmed("no leader".into())));
        });
        assert_eq!(refusal(&served, &token, is_framed).await, Some(Code::Unavailable));
        assert_eq!(refusal(&served, &token, is_framed).await, None);
    }
}

#[tokio::test]
async fn token_revoked_during_read_is_unauthenticated() {
    let token = TokenText::make(1, &*environment::real::environment().chance);
    let served = readable(8).await;
    served.fake.change_with(|state| {
        state.caught_up = Some(state.catalog.clone());
        state.catalog = with_bob(state.catalog.clone(), &token, &["reader"]);
    });
    assert_eq!(refusal(&served, &token, false).await, Some(Code::Unauthenticated));
}

#[tokio::test]
async fn logged_denials_are_limited_per_principal() {
    let served = readable(64).await;
    let mut last = 0;
    for _ in 0..=REFUSALS_LOGGED_MAX {
        last = served.http.post("/v1/apps/ledger/remove", "{}").await.status;
    }
    assert_eq!(
        (served.fake.state.lock().bodies.len(), last),
        (REFUSALS_LOGGED_MAX as usize, 401)
    );
}

#[tokio::test]
async fn unauthenticated_connections_use_quarter_of_slots() {
    let served = readable(2 * UNAUTHENTICATED_SLOTS_DIVISOR).await;
    let mut signed_in = Vec::new();
    for _ in 0..4 {
        signed_in.push(FrameClient::connect(&served.http).await);
    }
    let _silent = [served.http.connect().await, served.http.connect().await];
    // This connection is over the limit and is closed at once. The silent ones would eventually receive a timeout error
    // instead.
    assert_eq!(served.http.connect().await.read(&mut [0]).await.unwrap(), 0);
}

#[tokio::test]
async fn failed_sign_ins_are_counted_by_reason() {
    let chance = environment::real::environment().chance;
    let [unknown, expired, valid] = [(); 3].map(|()| TokenText::make(1, &*chance));
    let served = readable(64).await;
    served.fake.change_with(|state| {
        state.catalog = with_bob(state.catalog.clone(), &expired, &["reader"]);
        let tokens = &mut state.catalog.cluster.access.tokens;
        for (id, token) in tokens.clone().iter() {
            tokens.insert(
                *id,
                machine::Token {
                    expires: Some(TimeMs(1)),
                    ..token.clone()
                },
            );
        }
        state.catalog = with_bob(state.catalog.clone(), &valid, &["reader"]);
    });
    for is_framed in [false, true] {
        for token in [&unknown, &expired] {
            assert_eq!(refusal(&served, token, is_framed).await, Some(Code::Unauthenticated));
        }
        assert_eq!(refusal(&served, &valid, is_framed).await, None);
    }
    for header in ["Basic YTpi", "Seachange-Owner wrong"] {
        let headers = [("authorization", header)];
        assert_eq!(served.http.call("GET", "/v1/status", &headers, b"").await.status, 401);
    }
    assert_eq!(
        nonzero_samples(&served, "seachange_sign_in_failures_total").await,
        [
            r#"{reason="unknown_token"} 2"#,
            r#"{reason="expired_token"} 2"#,
            r#"{reason="invalid_owner_secret"} 1"#,
            r#"{reason="malformed"} 1"#,
        ]
    );
}
