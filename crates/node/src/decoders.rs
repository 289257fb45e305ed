//! Runs every peer protocol decoder, for the fuzz target. Production code does not use this module.

use bytes::Bytes;
use futures::FutureExt;
use machine::log::codec::Codec;
use machine::{
    Decision, Entry, FaultTolerance, PlanMembers, Reply, RequestView, RequestWithCaller, RequestsBy, TimedReply,
};

use crate::partial_repair::messages as repair;
use crate::peer::empty_node::EmptyNode;
use crate::peer::frames::{self, Hello, Welcome};
use crate::peer::messages::{Forwarded, LogEnd, Offer, Proposed};
use crate::peer::report::{Report, ReportRequest};
use crate::standby::promotion::messages as promotion;

/// Decodes the bytes as a frame, and as the body of each kind of frame.
///
/// # Panics
/// Panics if a decoded value does not round-trip.
pub fn peer_frames(bytes: &[u8]) {
    let (length, checksum) = (bytes.len() as u32 + 4, crc32c::crc32c(bytes));
    let sealed = [&length.to_le_bytes(), &checksum.to_le_bytes(), bytes].concat();
    for mut frame in [bytes, &sealed] {
        let _ = frames::read(&mut frame).now_or_never();
    }
    crate::raft::decode_as_each(&Bytes::copy_from_slice(bytes));
    let _ = RequestView::all(bytes);
    round_trip::<Hello>(bytes);
    round_trip::<Welcome>(bytes);
    round_trip::<EmptyNode>(bytes);
    round_trip::<Entry>(bytes);
    round_trip::<RequestWithCaller>(bytes);
    round_trip::<RequestsBy>(bytes);
    round_trip::<Option<PlanMembers>>(bytes);
    round_trip::<FaultTolerance>(bytes);
    round_trip::<Proposed>(bytes);
    round_trip::<Forwarded<Reply>>(bytes);
    round_trip::<Forwarded<TimedReply>>(bytes);
    round_trip::<Forwarded<Decision>>(bytes);
    round_trip::<Offer>(bytes);
    round_trip::<LogEnd>(bytes);
    round_trip::<Report>(bytes);
    round_trip::<ReportRequest>(bytes);
    round_trip::<repair::Request>(bytes);
    round_trip::<repair::Page>(bytes);
    round_trip::<promotion::Candidacy>(bytes);
    round_trip::<promotion::Outcome>(bytes);
    round_trip::<promotion::PromiseRequest>(bytes);
    round_trip::<promotion::AttemptState>(bytes);
    round_trip::<machine::standby::Supersession>(bytes);
    round_trip::<store::snapshot::Header>(bytes);
}

fn round_trip<T: Codec>(bytes: &[u8]) {
    if let Ok(written) = T::from_bytes(bytes).map(|value| value.to_bytes()) {
        assert_eq!(T::from_bytes(&written).map(|value| value.to_bytes()), Ok(written));
    }
}
