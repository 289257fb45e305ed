//! Malformed Kafka requests, and requests that exceed a limit.

use kafka::limits::*;
use machine::kafka::Code;
use machine::limits::LARGE_KAFKA_BATCH_BYTES_MAX;

use super::*;
use crate::signed::Certificates;

#[tokio::test(flavor = "multi_thread")]
async fn malformed_request_closes_only_its_connection() {
    let (cluster, _, mut good) = start(1).await;
    let request = |key: u8, version: u8, body: &[u8]| {
        [
            &[0, 0, 0, 10 + body.len() as u8, 0, key, 0, version, 0, 0, 0, 7, 0, 0],
            body,
        ]
        .concat()
    };
    for bytes in [
        request(200, 0, &[]),
        request(3, 99, &[]),
        request(3, 1, &[0, 0]),
        request(3, 1, &i32::MAX.to_be_bytes()),
        request(3, 1, &[0, 0, 0, 1, 0x7f, 0]),
        (REQUEST_BYTES_MAX as u32 + 1).to_be_bytes().into(),
        vec![0; 4],
        b"GET / HTTP/1.1\r\n\r\n".into(),
        kafka::frame(
            1,
            &Produce {
                acks: 0,
                ..produce("unknown", Bytes::new())
            },
        ),
    ] {
        assert_eq!(
            Connection::to(&cluster, 0).await.send_raw(&bytes).await,
            None,
            "{bytes:?}"
        );
    }
    let too_new = good.send_raw(&request(18, 99, b"anything")).await.unwrap();
    assert_eq!(
        (&too_new[..6], too_new.len()),
        (&[0, 0, 0, 7, 0, 35][..], 10 + 6 * kafka::APIS.len())
    );
    assert!(good.send_raw(&request(16, 0, b"trailing bytes")).await.is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_requests_get_codes_and_store_nothing() {
    let (_cluster, line, mut leader) = start(1).await;
    let sized = |bytes| batch_of(&[("k", &"x".repeat(bytes))], 5, None);
    let mut damaged = sized(9).to_vec();
    damaged[70] ^= 1;
    for (topic, batch, code) in [
        ("unknown", sized(1), Code::UNKNOWN_TOPIC_OR_PARTITION),
        ("t", damaged.into(), Code::CORRUPT_MESSAGE),
        ("t", Bytes::new(), Code::CORRUPT_MESSAGE),
        ("t", [sized(1), sized(1)].concat().into(), Code::INVALID_RECORD),
        ("t", batch_of(&[("k", "v")], 1 << 60, None), Code::INVALID_TIMESTAMP),
        ("t", sized(1 << 20), Code::MESSAGE_TOO_LARGE),
    ] {
        assert_eq!(leader.produce(topic, batch).await.code, code);
    }
    line.ok(&[
        "topic",
        "alter",
        "t",
        "--config",
        &format!("max.message.bytes={LARGE_KAFKA_BATCH_BYTES_MAX}"),
    ]);
    assert_eq!(
        leader.produce("t", sized(LARGE_KAFKA_BATCH_BYTES_MAX)).await.code,
        Code::MESSAGE_TOO_LARGE
    );
    assert_eq!(
        leader.produce("t", sized(LARGE_KAFKA_BATCH_BYTES_MAX - 200)).await.base,
        0
    );
    for offset in [-1, 2] {
        assert_eq!(leader.fetch(&fetch("t", offset)).await.code, Code::OFFSET_OUT_OF_RANGE);
    }
    for (more, code) in [(0, Code::NONE), (1, Code::OFFSET_METADATA_TOO_LARGE)] {
        let commit = Commit {
            metadata: "x".repeat(OFFSET_METADATA_BYTES_MAX + more),
            ..Default::default()
        };
        let request = OffsetCommit {
            group: "g".into(),
            topics: vec![("t".into(), vec![commit])],
            ..Default::default()
        };
        assert_eq!(leader.call(&request).await.topics[0].1, [(0, code)]);
    }
    for (session_ms, protocol_type, code) in [
        (SESSION_MS.start() - 1, "consumer", Code::INVALID_SESSION_TIMEOUT),
        (SESSION_MS.end() + 1, "consumer", Code::INVALID_SESSION_TIMEOUT),
        (*SESSION_MS.end(), "consumer", Code::NONE),
        (*SESSION_MS.end(), "connect", Code::INCONSISTENT_GROUP_PROTOCOL),
    ] {
        let (instance, protocols) = (Some(protocol_type.into()), vec![("range".into(), Bytes::new())]);
        let join = JoinGroup {
            group: "g".into(),
            session_ms,
            instance,
            protocol_type: protocol_type.into(),
            protocols,
            ..Default::default()
        };
        assert_eq!(leader.call(&join).await.code, code);
    }
    let from_outside = OffsetCommit {
        group: "g".into(),
        topics: vec![(
            "t".into(),
            vec![Commit {
                offset: -1,
                ..Default::default()
            }],
        )],
        ..Default::default()
    };
    assert_eq!(
        leader.call(&from_outside).await.topics[0].1,
        [(0, Code::UNKNOWN_MEMBER_ID)]
    );
    let topic = crate::served::json_of(&line.ok(&["topic", "list", "--json"]));
    assert!(
        line.fails(1, &["tail", topic["partitions"][0].as_str().unwrap()])
            .contains("kcat")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn non_reading_client_blocks_only_itself() {
    let (mut cluster, line, mut leader) = start(1).await;
    line.ok(&["topic", "alter", "t", "--partitions", "12"]);
    let large = batch_of(&[("k", &"x".repeat(1_000_000))], 5, None);
    let (mut to_all, mut of_all) = (produce("t", large.clone()), fetch("t", 0));
    for partition in 1..12 {
        to_all.topics[0].1.push((partition, large.clone()));
        of_all.topics[0].1.push(FetchPartition {
            partition,
            bytes_max: i32::MAX,
            ..Default::default()
        });
    }
    leader.call(&to_all).await;
    let mut deaf = Connection::to(&cluster, 0).await;
    let last = kafka::frame(1, &produce("t", batch_of(&[("k", "never")], 5, None)));
    deaf.0
        .write_all(&[kafka::frame(1, &of_all).repeat(20), last].concat())
        .await
        .unwrap();
    for _ in 0..30 {
        let fetched = leader.call(&of_all).await.topics.remove(0).1;
        assert_eq!(
            fetched.iter().filter(|one| !one.batches.is_empty()).count(),
            FETCH_BYTES_MAX / large.len()
        );
        assert_eq!(fetched[0].end, 1);
    }
    assert!(cluster.stop_node(0).await.unwrap().success());
}

#[tokio::test(flavor = "multi_thread")]
async fn only_authentication_is_served_without_credentials() {
    let certificates = Certificates::new();
    let cluster = certificates.cluster(1, &PORT).await;
    let admin = certificates.administrator(&cluster, 0, "admin");
    admin.ok(&["access", "require"]);
    let metadata = kafka::frame(1, &Metadata::default());
    for bytes in [&metadata[..], &(SIGN_IN_BYTES_MAX as u32 + 1).to_be_bytes()] {
        assert_eq!(Connection::to(&cluster, 0).await.send_raw(bytes).await, None);
    }
    let token = admin.ok(&["token", "create", "bob", "--role", "reader"]);
    let mut bob = Connection::to(&cluster, 0).await;
    bob.call(&SaslHandshake {
        mechanism: "PLAIN".into(),
    })
    .await;
    bob.call(&SaslAuthenticate {
        bytes: format!("\0bob\0{token}").into(),
    })
    .await;
    assert_eq!(
        bob.fetch(&fetch("audit.v1", 0)).await.code,
        Code::TOPIC_AUTHORIZATION_FAILED
    );
    // After version 0 of the handshake, SASL messages have only a length prefix.
    let (mut old, mechanism, message) = (
        Connection::to(&cluster, 0).await,
        "PLAIN".into(),
        format!("\0bob\0{token}"),
    );
    assert_eq!(old.call_in(0, &SaslHandshake { mechanism }).await.code, Code::NONE);
    let raw = [&(message.len() as u32).to_be_bytes(), message.as_bytes()].concat();
    assert_eq!(old.send_raw(&raw).await, Some(Bytes::new()));
    assert!(old.send_raw(&metadata).await.is_some());
    let tokens = crate::served::json_of(&admin.ok(&["token", "list", "--json"]));
    admin.ok(&["token", "revoke", tokens["tokens"][1]["id"].as_str().unwrap()]);
    assert_eq!(bob.send_raw(&metadata).await, None);

    let mut revoked = Connection::to(&cluster, 0).await;
    let mechanism = "PLAIN".into();
    revoked.call(&SaslHandshake { mechanism }).await;
    let bytes = format!("\0bob\0{token}").into();
    revoked.call(&SaslAuthenticate { bytes }).await;
    let mechanism = "GSSAPI".into();
    let mut unsupported = Connection::to(&cluster, 0).await;
    unsupported.call(&SaslHandshake { mechanism }).await;
    let reader = admin.ok(&["token", "create", "prometheus", "--role", "reader"]);
    let request = client::HttpRequest::get("/metrics").header("authorization", format!("Bearer {}", reader.trim()));
    let scraper = seachange::cli::connection::admin_at(&cluster.addresses(), &certificates.environment(None)).unwrap();
    let page = scraper.http().send(&request).await.unwrap().body;
    let counted = [r#"{reason="unknown_token"} 1"#, r#"{reason="malformed"} 1"#];
    crate::binary::assert_mentions(&String::from_utf8_lossy(&page), &counted);
}
