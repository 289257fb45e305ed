//! Records and consumer groups can be read over HTTP and with the command line.

use std::io::Write;

use kafka::Wire;
use machine::kafka::Code;
use serde_json::{Value, json};

use super::*;

/// Encodes a gzip-compressed batch: a text record with headers, a binary record without a key, and a tombstone.
fn mixed_batch() -> Bytes {
    let bytes = |bytes: &'static [u8]| Some(Bytes::from_static(bytes));
    let headers = vec![("trace".into(), bytes(b"\xff")), ("trace".into(), None)];
    let records = [
        (bytes(b"k"), bytes(b" {\"n\":\n9007199254740993}"), headers),
        (None, bytes(b"\0\x01"), Vec::new()),
        (bytes(b""), None, Vec::new()),
    ];
    let records = (0..).zip(records).map(|(offset, (key, value, headers))| {
        let time = TimeMs(1000 * (offset + 1));
        let record = Record {
            time,
            key,
            value,
            headers,
        };
        (Offset(offset), record)
    });
    let plain = batch::encode(&records.collect::<Vec<_>>(), None);
    let (header, records) = plain.split_at(61);
    let mut header = header.to_vec();
    // The low byte of the attributes selects the codec.
    header[22] = 1;
    let mut encoder = flate2::write::GzEncoder::new(header, flate2::Compression::fast());
    encoder.write_all(records).unwrap();
    batch::sealed(encoder.finish().unwrap())
}

fn offsets(page: &Value) -> Vec<u64> {
    let records = page["records"].as_array().unwrap().iter();
    records.map(|record| record["offset"].as_u64().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn records_and_groups_are_readable_without_kafka() {
    let (cluster, line, mut leader) = start(1).await;
    let options = client::Options::new(cluster.addresses());
    let http = client::Http::new(environment::real::environment(), options).unwrap();
    let get = async |path: &str| {
        let request = client::HttpRequest::get(path);
        let response = http.send_to(cluster.nodes()[0].http(), &request).await.unwrap();
        serde_json::from_slice::<Value>(&response.body).unwrap()
    };
    let page = async |query: &str| get(&format!("/v1/topics/t/partitions/0/records?{query}")).await;
    assert_eq!(leader.produce("t", mixed_batch()).await.code, Code::NONE);
    let headers = json!([
        {"name": {"text": "trace"}, "value": {"base64": "/w=="}},
        {"name": {"text": "trace"}, "value": null},
    ]);
    let value = json!({"text": " {\"n\":\n9007199254740993}"});
    assert_eq!(
        page("").await,
        json!({"start": 0, "end": 3, "from": 0, "next": 3, "records": [
            {"offset": 0, "time_ms": 1000, "key": {"text": "k"}, "value": value, "headers": headers},
            {"offset": 1, "time_ms": 2000, "key": null, "value": {"base64": "AAE="}, "headers": []},
            {"offset": 2, "time_ms": 3000, "key": {"text": ""}, "value": null, "headers": []},
        ]})
    );
    for (query, expected) in [
        ("from=1&limit=1", &[1][..]),
        ("from=3", &[]),
        ("since_ms=1001", &[1, 2]),
        ("since_ms=3001", &[]),
        ("last=true&limit=2", &[1, 2]),
        ("last=true&before=2&limit=1", &[1]),
    ] {
        assert_eq!(offsets(&page(query).await), expected, "{query}");
    }
    assert_eq!(get("/v1/topics/t/partitions/1/records").await["records"], json!([]));
    let since = line.ok(&["tail", "t", "--partition", "0", "--since", "1970-01-01T00:00:03Z"]);
    assert_eq!(since, "2\t\t(tombstone)");

    let member = join(&mut leader).await;
    let trim = DeleteRecords {
        topics: vec![("t".into(), vec![(0, 2)])],
        timeout_ms: 0,
    };
    assert_eq!(leader.call(&trim).await.topics[0].1[0].code, Code::NONE);
    let group = line.json(&["group", "show", "g"]);
    assert_eq!((&group["state"], &group["lag"]), (&json!("stable"), &json!(1)));
    assert_eq!(group["members"][0]["id"], member);
    let partitions = group["partitions"].as_array().unwrap().iter();
    let fields = ["topic", "partition", "offset", "lag", "missed", "member"];
    assert_eq!(
        json!(partitions.map(|one| fields.map(|name| &one[name])).collect::<Vec<_>>()),
        json!([["t", 0, 1, 1, 1, member], ["t", 1, null, null, 0, member]])
    );
    assert_eq!(get("/v1/groups?topic=other").await["groups"], json!([]));
    line.error(1, "unknown_consumer", &["group", "show", "other"]);

    assert_eq!(offsets(&page("").await), [2]);
    assert_eq!(offsets(&page("from=0&last=true").await), [2]);
    assert_eq!(page("from=1").await["first_offset"], 2);
    for (query, code) in [
        ("from=1", "events_trimmed"),
        ("from=4", "offset_past_end"),
        ("from=2&since_ms=0", "malformed"),
        ("limit=0", "malformed"),
    ] {
        assert_eq!(page(query).await["code"], code, "{query}");
    }
    let stream = group["partitions"][0]["stream"].as_str().unwrap();
    let as_stream = format!("/v1/streams/{stream}/records");
    for path in [
        "/v1/topics/t/partitions/2/records",
        "/v1/topics/audit/partitions/0/records",
        &as_stream,
    ] {
        assert_eq!(get(path).await["code"], "unknown_stream", "{path}");
    }

    let compact = ["cleanup.policy=compact", "min.compaction.lag.ms=0"];
    line.ok(&["topic", "create", "c", "--config", compact[0], "--config", compact[1]]);
    let batch = batch_of(&[("a", "1"), ("b", "2"), ("b", "3")], 5, None);
    assert_eq!(leader.produce("c", batch).await.code, Code::NONE);
    while offsets(&get("/v1/topics/c/partitions/0/records?last=true&limit=2").await) != [0, 2] {}
    assert_eq!(line.ok(&["tail", "c", "--partition", "0", "--from", "1"]), "2\tb\t3");
}

/// Joins the group `g`, commits offset 1 in partition 0, and returns the member's id. Its assignment includes a
/// partition that does not exist.
async fn join(leader: &mut Connection) -> String {
    let mut request = JoinGroup {
        group: "g".into(),
        session_ms: 600_000,
        protocol_type: "consumer".into(),
        protocols: vec![("range".into(), Bytes::new())],
        ..Default::default()
    };
    let mut joined = leader.call(&request).await;
    if joined.code != Code::NONE {
        request.member = joined.member;
        joined = leader.call(&request).await;
    }
    let mut assignment = Vec::new();
    (0_i16, vec![("t".to_owned(), vec![0_u32, 1, 9])]).write(&mut assignment, kafka::Version::FIXED);
    let sync = SyncGroup {
        group: "g".into(),
        generation: joined.generation,
        member: joined.member.clone(),
        instance: None,
        assignments: vec![(joined.member.clone(), assignment.into())],
        ..SyncGroup::default()
    };
    assert_eq!(leader.call(&sync).await.code, Code::NONE);
    let offset = Commit {
        offset: 1,
        ..Default::default()
    };
    let commit = OffsetCommit {
        group: "g".into(),
        generation: joined.generation,
        member: joined.member.clone(),
        topics: vec![("t".into(), vec![offset])],
        ..Default::default()
    };
    assert_eq!(leader.call(&commit).await.topics[0].1, [(0, Code::NONE)]);
    joined.member
}
