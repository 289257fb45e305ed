//! The fuzz target for input from Kafka clients.

use bytes::Bytes;
use credentials::scram::{Exchange, Keys, Mechanism};
use kafka::batch::{self, Batch};
use kafka::{Header, Reader, Request};

/// Parses the input as a request without its length prefix, as the response to its header, as record batches, and as two
/// SCRAM messages separated by a newline.
pub fn kafka(bytes: &[u8]) {
    let mut reader = Reader::new(Bytes::copy_from_slice(bytes));
    if let Ok(header) = Header::read(&mut reader)
        && let Ok(request) = Request::read(&header, &mut reader)
    {
        let mut again = Vec::new();
        request.write(&mut again, header.version);
        assert_eq!(Request::read(&header, &mut Reader::new(again.into())), Ok(request));
    }
    let mut reader = Reader::new(Bytes::copy_from_slice(bytes));
    if let Ok(header) = Header::read(&mut reader)
        && let Ok(once) = kafka::reencode_response(&header, &mut reader)
    {
        let twice = kafka::reencode_response(&header, &mut Reader::new(once.clone().into()));
        assert_eq!(twice, Ok(once));
    }
    batch::truncate(&mut Bytes::copy_from_slice(bytes), machine::Offset(u64::MAX));
    if let Ok(taken) = Batch::take(&mut batch::sealed(bytes.to_vec()))
        && let Ok(latest) = taken.check()
    {
        // An accepted batch that the store cannot read would stop every node.
        let mut stored = taken.stamped(latest.unwrap_or_default(), latest.is_none()).to_vec();
        stored[..8].fill(0);
        assert_eq!(
            store::streams::batch::check(&stored).map(|header| header.count),
            Ok(taken.count())
        );
        if let Ok(records) = taken.records() {
            assert_eq!(
                Batch::take(&mut batch::encode(&records, None)).and_then(|again| again.records()),
                Ok(records)
            );
        }
    }
    if let Some((first, last)) = String::from_utf8_lossy(bytes).split_once('\n')
        && let Some(exchange) = Exchange::begin(first, "nonce")
    {
        for (mechanism, length) in [(Mechanism::Sha256, 32), (Mechanism::Sha512, 64)] {
            let keys = Keys {
                mechanism,
                stored: vec![0; length],
                server: vec![0; length],
            };
            assert_eq!(exchange.finish(last, &keys), None);
        }
    }
}
