//! Tests with requests that were recorded from real clients. `testing/kafka/record.py` generates the files.

use bytes::{Buf, Bytes};
use kafka::batch::Batch;
use kafka::compression::Budget;
use kafka::{APIS, Api, Header, Reader, Request};

#[test]
fn recorded_requests_are_fully_decoded() {
    for client in ["confluent-kafka", "java", "kafka-python", "kafkajs", "kcat"] {
        let mut frames =
            Bytes::from(std::fs::read(format!("{}/tests/frames/{client}.bin", env!("CARGO_MANIFEST_DIR"))).unwrap());
        let mut values = Vec::new();
        while let Ok(length) = frames.try_get_u32() {
            let mut reader = Reader::new(frames.split_to(length as usize));
            let header = Header::read(&mut reader).unwrap();
            let request = Request::read(&header, &mut reader).unwrap();
            let header_tags = usize::from(Api::of(header.key).unwrap().version(header.version).is_flexible);
            let mut again = Vec::new();
            request.write(&mut again, header.version);
            assert_eq!(
                10 + header.client.len() + header_tags + again.len(),
                length as usize,
                "{client}: {request:?}"
            );
            if let Request::Produce(mut produce) = request {
                let batch = Batch::take_within(&mut produce.topics[0].1[0].1, Budget::for_client(&|| false));
                let records = batch.unwrap().records().unwrap();
                values.extend(records.into_iter().filter_map(|(_, record)| record.value));
            }
        }
        assert_eq!(values, ["value".repeat(100)], "{client}");
    }
}

#[test]
fn docs_list_every_api_and_version() {
    for api in APIS {
        let versions = if api.min == api.max {
            api.min.to_string()
        } else {
            format!("{}–{}", api.min, api.max)
        };
        assert!(
            include_str!("../../../docs/reference/kafka-protocol.md").contains(&format!(" {} {versions}", api.name)),
            "{api:?}"
        );
    }
}
