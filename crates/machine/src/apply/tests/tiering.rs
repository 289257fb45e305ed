//! Tests of the records of offloaded segments.

use super::*;
use crate::tiering::{self, Block, LocalRetention, Segment};

const STREAM: &str = "notes.log";

/// Returns a cluster whose stream has six events, and whose two voters are ready.
fn ready_cluster() -> Run {
    let mut run = Run::of_two();
    run.switched(1, 1, &[]);
    for key in 0..6 {
        run.outcome("put", &format!("{key} text"));
    }
    assert_eq!([1, 2].map(|node| run.report_tiering(node, true)), ["done"; 2]);
    run
}

fn segment(base: u64, end: u64) -> Segment {
    let block = Block {
        base: Offset(base),
        bytes: 100,
        latest_before: TimeMs(0),
        sha256: Digest::of(b"block"),
    };
    Segment {
        stream: STREAM.into(),
        base: Offset(base),
        end: Offset(end),
        bytes: 100,
        last: TimeMs(1),
        blocks: vec![block],
        upload: Index(0),
        nonce: 7,
    }
}

impl Run {
    fn report_tiering(&mut self, node: u64, is_ready: bool) -> &'static str {
        let node = NodeId(node);
        self.outcome_of(Body::ReportTiering(tiering::Report { node, is_ready }))
    }

    fn begin_upload(&mut self, segment: Segment) -> Option<Index> {
        let outcome = self.outcome_of(Body::StepTiering(tiering::Step::Begin { segment }));
        (outcome == "done").then(|| self.machine.applied())
    }

    fn commit_upload(&mut self, upload: Index) -> &'static str {
        let stream = STREAM.to_owned();
        self.outcome_of(Body::StepTiering(tiering::Step::Commit { stream, upload }))
    }

    fn offload(&mut self, base: u64, end: u64) -> Index {
        let upload = self.begin_upload(segment(base, end)).expect("the upload begins");
        assert_eq!(self.commit_upload(upload), "done");
        upload
    }

    fn trim_to(&mut self, start: u64) {
        let starts = [(STREAM.to_owned(), Offset(start))].into();
        assert_eq!(self.outcome_of(Body::TrimStreams(TrimStreams { starts })), "done");
    }

    /// Returns the stored and the retired uploads, after checking that the rows have the same contents.
    fn uploads(&self) -> (Vec<Index>, Vec<Index>) {
        let state = tiering::State::load(&self.rows).expect("the rows can be loaded");
        assert_eq!(state, **self.machine.tiering());
        let stored = state.stored().map(|segment| segment.upload).collect();
        (stored, state.retired.keys().copied().collect())
    }
}

#[test]
fn only_the_next_closed_segment_is_offloaded() {
    let mut run = ready_cluster();
    let empty = Segment {
        blocks: Vec::new(),
        ..segment(0, 2)
    };
    for invalid in [segment(1, 2), segment(0, 6), segment(0, 0), empty] {
        assert_eq!(run.begin_upload(invalid), None);
    }
    let first = run.offload(0, 2);
    assert_eq!(run.begin_upload(segment(0, 2)), None);
    assert_eq!(run.begin_upload(segment(3, 4)), None);
    run.trim_to(4);
    assert_eq!(run.begin_upload(segment(2, 3)), None, "it is trimmed");
    let second = run.offload(3, 5);
    assert_eq!(run.uploads(), (vec![first, second], vec![]));
}

#[test]
fn superseded_upload_is_never_stored() {
    let mut run = ready_cluster();
    let deposed = run.begin_upload(segment(0, 2)).unwrap();
    let current = run.offload(0, 2);
    assert_eq!(run.commit_upload(deposed), "offload_rejected");
    assert_eq!(run.uploads(), (vec![current], vec![deposed]));
    // A late deletion of the first upload's objects cannot hit those of the second, even with the same nonce.
    let (state, cluster) = (run.machine.tiering(), ClusterId(1));
    let key = state.stored().next().unwrap().key(cluster, 0);
    assert_ne!(state.retired[&deposed].segment.key(cluster, 0), key);
    assert_eq!(state.block_with_key(cluster, &key).unwrap().0.upload, current);
    assert_eq!(state.block_with_key(ClusterId(2), &key), None);
}

#[test]
fn only_trimmed_segments_are_retired() {
    let mut run = ready_cluster();
    let (first, second) = (run.offload(0, 2), run.offload(2, 4));
    let unfinished = run.begin_upload(segment(4, 5)).unwrap();
    run.trim_to(3);
    run.control(Body::StepTiering(tiering::Step::Retire));
    assert_eq!(run.commit_upload(unfinished), "offload_rejected");
    assert_eq!(run.uploads(), (vec![second], vec![first, unfinished]));
    let uploads = vec![first, second];
    run.control(Body::StepTiering(tiering::Step::Forget { uploads }));
    assert_eq!(run.uploads(), (vec![second], vec![unfinished]));
}

#[test]
fn every_voter_must_be_ready() {
    let mut run = ready_cluster();
    assert_eq!(run.report_tiering(9, true), "unknown_node");
    run.report_tiering(2, false);
    assert_eq!(run.begin_upload(segment(0, 2)), None);
    assert!(run.machine.tiering().may_vote(NodeId(2)), "nothing is offloaded yet");
    run.report_tiering(2, true);
    run.offload(0, 2);
    assert!(run.machine.tiering().may_vote(NodeId(2)));
    run.report_tiering(2, false);
    assert!(!run.machine.tiering().may_vote(NodeId(2)));
}

#[test]
fn tiering_settings_require_their_feature() {
    let needs = |setting| Body::ChangeSetting(ChangeSetting { setting, value: None }).needs();
    assert_eq!(needs(Setting::StreamSegmentBytes), Some(Feature::TieredStorage));
    assert_eq!(needs(Setting::StreamLocalRetainHours), Some(Feature::TieredStorage));
    assert_eq!(needs(Setting::StreamRetainBytes), Some(Feature::Settings));
}

#[test]
fn local_retention_defaults_to_total_retention() {
    let check = |configs: &[(&str, &str)]| {
        let mut catalog = Catalog::clone(Run::at(LEVEL_MAX).machine.catalog());
        let topic = crate::kafka::Topic {
            name: "t".into(),
            id: Index(5),
            partitions: 1,
            configs: configs
                .iter()
                .map(|(name, value)| (name.to_string(), value.to_string()))
                .collect(),
        };
        catalog.topics.insert("t".into(), topic);
        let tiered = catalog.tiered_streams([STREAM.to_owned()].into_iter()).into_iter();
        Vec::from_iter(tiered.map(|(_, LocalRetention { bytes, age_ms })| (bytes, age_ms)))
    };
    let enabled = ("remote.storage.enable", "true");
    assert_eq!(check(&[("local.retention.ms", "5")]), []);
    assert_eq!(
        check(&[enabled, ("retention.bytes", "9")]),
        [(Some(9), Some(604_800_000))]
    );
    let local = [enabled, ("local.retention.bytes", "3"), ("local.retention.ms", "-1")];
    assert_eq!(check(&local), [(Some(3), None)]);
}
