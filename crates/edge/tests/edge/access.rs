//! What the node that was asked refuses by itself, where credentials are required.

use client::wire::Code;
use client::wire::frames::{FromClient, FromServer, Get};
use edge::limits::{REFUSALS_LOGGED_MAX, UNSIGNED_SHARE};
use edge::{EdgeOptions, Limits};
use machine::{ANONYMOUS, Holder, Level};
use tokio::io::AsyncReadExt;

use crate::fake::Fake;
use crate::framer::Framer;
use crate::{Served, limits, serve_with};

/// Whoever shows no credentials is a reader.
async fn readable(connections_max: u32) -> Served {
    let fake = Fake::leading();
    fake.put_row("accounts", "ada", "1");
    fake.change_with(|state| {
        let cluster = &mut state.catalog.cluster;
        (cluster.level, cluster.access.required) = (Level(2), true);
        cluster
            .access
            .given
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

/// The next read finds that all rights have gone.
fn lag(served: &Served) {
    served.fake.change_with(|state| {
        let mut later = state.catalog.clone();
        later.cluster.access.given.clear();
        state.caught_up = Some(later);
    });
}

#[tokio::test]
async fn a_node_that_catches_up_for_a_read_goes_by_the_rights_that_it_finds() {
    let (served, row) = (readable(8).await, "/v1/apps/ledger/tables/accounts/rows/ada");
    assert_eq!(served.browser.get(row).await.status, 200);
    lag(&served);
    assert_eq!(served.browser.get(row).await.problem(), (401, "unauthenticated".into()));

    let served = readable(8).await;
    let (mut framer, _) = Framer::connect(&served.browser).await;
    lag(&served);
    let get = Get {
        application: "ledger".into(),
        table: "accounts".into(),
        key: "ada".into(),
        stale: false,
    };
    for request in [FromClient::Get(get), FromClient::OpenSession] {
        let answer = framer.ask(1, request).await;
        assert!(
            matches!(&answer, FromServer::Error(error) if error.code == Code::Unauthenticated),
            "{answer:?}"
        );
    }
    assert!(served.fake.state.lock().bodies.is_empty());
}

#[tokio::test]
async fn only_so_many_refusals_of_a_principal_reach_the_log() {
    let served = readable(64).await;
    let mut last = 0;
    for _ in 0..=REFUSALS_LOGGED_MAX {
        last = served.browser.post("/v1/apps/ledger/remove", "{}").await.status;
    }
    assert_eq!(
        (served.fake.state.lock().bodies.len(), last),
        (REFUSALS_LOGGED_MAX as usize, 401)
    );
}

#[tokio::test]
async fn connections_that_do_not_sign_in_take_a_quarter_of_the_places_at_most() {
    let served = readable(2 * UNSIGNED_SHARE).await;
    let mut signed_in = Vec::new();
    for _ in 0..4 {
        signed_in.push(Framer::connect(&served.browser).await);
    }
    let _silent = [served.browser.connect().await, served.browser.connect().await];
    // Those that stay are told at last that they have said nothing.
    assert_eq!(served.browser.connect().await.read(&mut [0]).await.unwrap(), 0);
}
