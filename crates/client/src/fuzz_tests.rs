//! Property tests of client and server decoders with malformed input: frames, JSON bodies and manifests.

use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::allocations::peak_bytes;
use crate::mutations::{cases, hostile};
use crate::wire::frames::{
    ErrorAnswer, Failure, FromClient, FromServer, Hello, HelloAnswer, IdempotencyKey, Outcome, Reply, Submit, decode,
};
use crate::wire::v1::record_batch;
use crate::wire::{self, Code, limits};

/// Returns the most memory that a decoder may allocate for an input of this size. It allows for a buffer of the frame
/// length that a header announces.
fn allocation_limit(bytes: usize) -> usize {
    2 * limits::FRAME_BYTES_MAX + (16 << 10) + 64 * bytes
}

fn from_client() -> Vec<Vec<u8>> {
    let message = [
        FromClient::Hello(Hello {
            token: None,
            version_min: 1,
            version_max: 1,
            cluster: Some(300),
            name: "a client".into(),
            binary: "0.1.0".into(),
        }),
        FromClient::OpenSession,
        FromClient::Submit(Submit {
            claim: Some(IdempotencyKey {
                session: 300,
                sequence: 2,
                settled: 1,
            }),
            application: "ledger".into(),
            command: "open".into(),
            version: 1,
            payload: Bytes::from_static(b"{\"id\":1}"),
        }),
    ];
    frames_of(
        message
            .iter()
            .map(|message| move |out: &mut Vec<u8>| message.encode(300, out)),
    )
}

fn from_server() -> Vec<Vec<u8>> {
    let reply = |outcome| FromServer::Reply(Reply { index: 300, outcome });
    let message = [
        FromServer::HelloAnswer(HelloAnswer {
            version: 1,
            cluster: 300,
            node: 1,
            binary: "0.1.0".into(),
            leader_http: Some("127.0.0.1:1".into()),
            members_http: vec!["127.0.0.1:1".into(), "127.0.0.1:2".into()],
            epoch: 2,
            lost_behind: 7,
        }),
        reply(Outcome::Applied(Bytes::from_static(b"{}"))),
        reply(Outcome::Refused(Bytes::from_static(b"no"))),
        reply(Outcome::Failed(Failure {
            code: Code::ApplicationTrapped,
            detail: "it trapped".into(),
        })),
        reply(Outcome::SessionExpired),
        FromServer::SessionOpened(300),
        FromServer::Error(ErrorAnswer {
            code: Code::NotLeader,
            detail: "go there".into(),
            leader_http: Some("127.0.0.1:1".into()),
        }),
    ];
    frames_of(
        message
            .iter()
            .map(|message| move |out: &mut Vec<u8>| message.encode(300, out)),
    )
}

/// Returns each encoded frame separately, followed by their concatenation.
fn frames_of<E: Debug, F: FnOnce(&mut Vec<u8>) -> Result<(), E>>(message: impl Iterator<Item = F>) -> Vec<Vec<u8>> {
    let mut all: Vec<Vec<u8>> = message
        .map(|encode| {
            let mut out = Vec::new();
            encode(&mut out).expect("the frame is within the size limit");
            out
        })
        .collect();
    all.push(all.concat());
    all
}

/// Decodes all frames, and calls `each` for every one.
fn read(bytes: &[u8], mut each: impl FnMut(&wire::frames::RawFrame)) {
    let mut buffer = BytesMut::from(bytes);
    while let Ok(Some(frame)) = decode(&mut buffer) {
        each(&frame);
    }
}

/// Checks that an accepted JSON body can be serialized and parsed again, and is stable from then on. The first
/// serialization may change it: line breaks in a document become spaces, so that a record fits on one line.
fn check<T: DeserializeOwned + Serialize + Debug>(bytes: &[u8]) -> Result<(), TestCaseError> {
    let (decoded, peak) = peak_bytes(|| serde_json::from_slice::<T>(bytes));
    prop_assert!(peak <= (16 << 10) + 64 * bytes.len(), "{peak} for {}", bytes.len());
    if let Ok(value) = decoded {
        let again = serde_json::to_vec(&value).expect("a parsed value serializes");
        match serde_json::from_slice::<T>(&again) {
            Ok(twice) => prop_assert_eq!(serde_json::to_vec(&twice).expect("a parsed value serializes"), again),
            Err(error) => prop_assert!(false, "{error}: {}", String::from_utf8_lossy(&again)),
        }
    }
    Ok(())
}

const MANIFEST: &str = r#"
application = "ledger"
version = 2
about = "Accounts"
module = "ledger.wasm"
commands = [{ name = "transfer" }, { name = "open", versions = [1, 2] }]
[[queries]]
name = "total"
[[tables]]
name = "accounts"
shape = 2
converts = [1]
[[streams]]
name = "ledger.transfers"
"#;

fn plan() -> String {
    let manifest = wire::Manifest::from_toml(MANIFEST).expect("a valid manifest");
    let plan = wire::PlanRequest {
        manifest,
        code: wire::CodeSource::module("ab".repeat(32)),
        finalize: true,
        confirm_within_ms: Some(600_000),
        revert_on_trap: Some(false),
        refusals_max: Some(7),
        allow_breaking: Some("nobody sends it".into()),
        rehearse: Some(wire::RehearsalRequest {
            commands: Some(100),
            for_ms: Some(1_000),
            one_in: Some(10),
            differences_max: Some(2),
            expected: vec!["rows:accounts/balance".into()],
        }),
        verify_data: true,
    };
    serde_json::to_string(&plan).expect("the plan serializes")
}

fn texts(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}

proptest! {
    #![proptest_config(cases(2000))]

    #[test]
    fn client_frames_decode_safely(bytes in hostile(from_client())) {
        let mut mismatch = None;
        let ((), peak) = peak_bytes(|| read(&bytes, |frame| {
            if let Ok(message) = FromClient::decode(frame) {
                let mut again = Vec::new();
                // A display name is truncated when it is encoded, which changes it.
                if message.encode(frame.correlation, &mut again).is_ok() {
                    read(&again, |twice| {
                        if FromClient::decode(twice) != Ok(message.clone()) {
                            mismatch = Some(message.clone());
                        }
                    });
                }
            }
        }));
        prop_assert!(peak <= allocation_limit(bytes.len()), "{peak} for {}", bytes.len());
        prop_assert_eq!(mismatch, None);
    }

    #[test]
    fn server_frames_decode_safely(bytes in hostile(from_server())) {
        let mut mismatch = None;
        let ((), peak) = peak_bytes(|| read(&bytes, |frame| {
            if let Ok(message) = FromServer::decode(frame) {
                let mut again = Vec::new();
                if message.encode(frame.correlation, &mut again).is_ok() {
                    read(&again, |twice| {
                        if FromServer::decode(twice) != Ok(message.clone()) {
                            mismatch = Some(message.clone());
                        }
                    });
                }
            }
        }));
        prop_assert!(peak <= allocation_limit(bytes.len()), "{peak} for {}", bytes.len());
        prop_assert_eq!(mismatch, None);
    }

    #[test]
    fn event_batches_decode_safely(bytes in hostile(vec![record_batch::sample(), wire::heartbeat().to_vec()]), reseal: bool) {
        let mut bytes = bytes;
        if reseal && bytes.len() > 21 {
            let checksum = crc32c::crc32c(&bytes[21..]);
            bytes[17..21].copy_from_slice(&checksum.to_be_bytes());
        }
        let bytes = Bytes::from(bytes);
        let (read, peak) = peak_bytes(|| {
            let _ = wire::whole_bytes(&bytes);
            wire::RecordBatch::open(&bytes).map(|batch| batch.flatten().count())
        });
        prop_assert!(peak <= allocation_limit(bytes.len()), "{peak} for {}", bytes.len());
        prop_assert!(read.is_err() || read.is_ok_and(|events| events <= bytes.len()));
    }

    #[test]
    fn manifests_parse_safely(bytes in hostile(texts(&[MANIFEST]))) {
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let (decoded, peak) = peak_bytes(|| wire::Manifest::from_toml(&text));
        prop_assert!(peak <= (64 << 10) + 256 * text.len(), "{peak} for {}", text.len());
        if let Ok(manifest) = decoded {
            check::<wire::Manifest>(&serde_json::to_vec(&manifest).expect("a parsed value serializes"))?;
        }
    }

    #[test]
    fn request_bodies_parse_safely(bytes in hostile(texts(&[&plan(), r#"{"reason":"because"}"#]))) {
        check::<wire::PlanRequest>(&bytes)?;
        check::<wire::StepRequest>(&bytes)?;
    }

    #[test]
    fn response_bodies_parse_safely(bytes in hostile(texts(&[
        r#"{"index":9,"outcome":"applied","reply":{"from":1}}"#,
        r#"{"index":9,"outcome":"refused","reply_base64":"/w=="}"#,
        r#"{"index":9,"rows":[{"key":"a","document":{"n":1}},{"key_base64":"/w==","document_base64":"AQ=="}],"more":true}"#,
        r#"{"offset":3,"time_ms":5,"key":"k","value":[1]}"#,
        r#"{"copy":"c0","cluster":"c1","node":2,"name":"b","first":1,"last":9,"applied":9,"digest":"0-0","snapshot_format":1,"snapshots":[{"index":5,"digest":"0-0","bytes":300}]}"#,
        r#"{"type":"urn:seachange:problem:x","title":"t","status":404,"detail":"d","code":"row_not_found"}"#,
    ]))) {
        check::<wire::CommandReply>(&bytes)?;
        check::<wire::QueryReply>(&bytes)?;
        check::<wire::Rows>(&bytes)?;
        check::<wire::RowAnswer>(&bytes)?;
        check::<wire::EventRecord>(&bytes)?;
        check::<wire::CopyRecord>(&bytes)?;
        check::<wire::Problem>(&bytes)?;
    }
}
