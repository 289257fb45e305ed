//! Fuzz tests for the on-disk formats. Decoding malformed input must not panic, and must not allocate more than the
//! input size justifies. Any value that decodes must survive a round trip.

use std::path::Path;

use bytes::Bytes;
use machine::{Event, Offset, TimeMs};
use proptest::prelude::*;

use crate::allocations::peak_bytes;
use crate::mutations::{cases, hostile};
use crate::streams::batch;

/// Returns the memory limit for decoding `bytes` bytes. The constant part allows for an error message with a path.
fn memory_limit(bytes: usize) -> usize {
    (8 << 10) + 64 * bytes
}

fn events(count: u64) -> Vec<Event> {
    let event = |offset: u64| Event {
        offset: Offset(300 + offset),
        time: TimeMs(1_700_000_000_000),
        key: offset.is_multiple_of(2).then(|| Bytes::from(format!("key-{offset}"))),
        value: Bytes::from(format!("{{\"n\":{offset}}}")),
        version: 1 + (offset % 2) as u16,
    };
    (0..count).map(event).collect()
}

fn batch_of(count: u64) -> Vec<u8> {
    let mut out = Vec::new();
    batch::encode(
        TimeMs(1_700_000_000_000),
        events(count).iter().map(Event::view),
        &mut out,
    );
    out
}

/// Recomputes the checksum of a mutated batch. Otherwise, few inputs would get past the checksum.
fn resealed(mut bytes: Vec<u8>) -> Vec<u8> {
    if bytes.len() > 21 {
        let checksum = crc32c::crc32c(&bytes[21..]);
        bytes[17..21].copy_from_slice(&checksum.to_be_bytes());
    }
    bytes
}

proptest! {
    #![proptest_config(cases(2000))]

    #[test]
    fn batch_decoding_is_robust(bytes in hostile(vec![batch_of(1), batch_of(2), batch_of(20)]), reseal: bool) {
        let bytes = Bytes::from(if reseal { resealed(bytes) } else { bytes });
        let (decoded, peak) = peak_bytes(|| {
            let _ = batch::total_size(&bytes);
            batch::check(&bytes).and_then(|header| {
                let whole = bytes.slice(..header.bytes);
                batch::decode(&whole).map(|events| (header, events))
            })
        });
        prop_assert!(peak <= memory_limit(bytes.len()), "{peak} for {}", bytes.len());
        if let Ok((header, events)) = decoded {
            prop_assert_eq!(events.len() as u64, u64::from(header.count));
            prop_assert_eq!(header.next.0, events[events.len() - 1].offset.0 + 1);
            // The encoder writes one timestamp per batch, so only such batches can round-trip.
            if events.iter().all(|event| event.time == header.time) {
                let mut again = Vec::new();
                batch::encode(header.time, events.iter().map(Event::view), &mut again);
                prop_assert_eq!(batch::decode(&Bytes::from(again)), Ok(events));
            }
        }
    }

    #[test]
    fn prefix_check_is_robust(bytes in hostile(vec![crate::format::IDENTITY.prefix().to_vec()])) {
        for format in [crate::format::IDENTITY, crate::format::LOG_SEGMENT, crate::format::STREAM_SEGMENT] {
            let (_, peak) = peak_bytes(|| format.check(&bytes, Path::new("data/some/file")));
            prop_assert!(peak <= memory_limit(0), "{peak}");
        }
    }
}
