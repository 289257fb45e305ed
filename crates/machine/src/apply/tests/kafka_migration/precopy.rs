//! Producers and offsets that a takeover copies while the source serves.

use super::*;
use crate::state::system::{KAFKA_TABLE, PRECOPY_TABLE};

impl Run {
    pub(super) fn precopy_from(&mut self, source: &Run) {
        loop {
            let (change, takeover) = self.machine.catalog().takeover().unwrap();
            let cursor = self.machine.catalog().precopy_cursor(change, takeover);
            let Some(after) = cursor.filter(|it| !it.covers(source.machine.applied())) else {
                return;
            };
            let (rows, _) = source
                .machine
                .export_client_state(&after.page_request(), &source.rows)
                .unwrap();
            let page = Codec::from_bytes(&rows[0].value).unwrap();
            let step = TakeoverStep::Precopy {
                after,
                page,
                fence: None,
            };
            assert_eq!(
                code(self.control(Body::StepTakeover(StepTakeover { change, step }))),
                "done"
            );
        }
    }

    fn reload_consumers(&mut self) {
        let before = self.machine.consumers().clone();
        self.machine.save(&mut self.rows);
        self.machine.consumers = crate::streams::model::ConsumerStore::load(&self.rows).unwrap();
        assert!(*self.machine.consumers() == before);
    }

    pub(super) fn clean_copies(&mut self) {
        self.reload_consumers();
        while let Some(change) = self.machine.catalog().precopy_to_clean() {
            self.control(Body::StepTakeover(StepTakeover {
                change,
                step: TakeoverStep::Clean,
            }));
        }
        assert_eq!(
            (self.count_rows_of(PRECOPY_TABLE), self.machine.digest().rows),
            (0, self.summed())
        );
        self.reload_consumers();
        assert_eq!(self.machine.consumers.inactive().iter().count(), 0);
    }

    fn count_rows_of(&self, table: crate::TableId) -> usize {
        self.rows.rows.keys().filter(|(it, _)| *it == table).count()
    }

    fn begin_precopy(&mut self, source: &mut Run) -> ChangeId {
        self.migrate_topics_from(source, &[]).unwrap();
        self.catch_up_with(source).unwrap();
        let change = self.plan_topic_takeover(source);
        self.precopy_from(source);
        change
    }
}

#[test]
fn producers_continue_before_and_after_cleanup() {
    let (mut old, mut new) = clusters_at(Level(4));
    old.create("t", 1, &[]);
    let producers = old.operate_all((0..2500).map(|_| Operation::NewProducer));
    let send = |run: &mut Run, number: usize, first| {
        let producer = producers[number].unwrap();
        run.operate(batch(Some(Sequenced {
            producer,
            epoch: 0,
            first,
        })))
    };
    for round in 0..3 {
        let (first, before) = (4 * round, new.count_rows_of(KAFKA_TABLE));
        let scanned = send(&mut old, 0, first).unwrap();
        let fenced = old.init("x", None).unwrap();
        let change = new.begin_precopy(&mut old);
        let followed = send(&mut old, 1, 2 * round).unwrap();
        let current = old.init("x", None).unwrap();
        new.finish_topic_takeover(&mut old, change);
        assert!(
            new.count_rows_of(KAFKA_TABLE) < before + 5,
            "the activation writes no producers"
        );

        let listed = transactions(new.machine.catalog(), &new.rows, "", 10).unwrap();
        assert_eq!(Vec::from_iter(listed.iter().map(|(_, it)| it.producer)), [current]);
        assert_eq!(new.init("x", Some(fenced)), Err(Code::PRODUCER_FENCED));
        new.init("x", Some(current)).unwrap();
        assert_eq!(send(&mut new, 0, first), Ok(scanned));
        let later = send(&mut new, 0, first + 2).unwrap();
        new.clean_copies();
        assert_eq!(send(&mut new, 0, first + 2), Ok(later));
        assert_eq!(send(&mut new, 1, 2 * round), Ok(followed));
        std::mem::swap(&mut old, &mut new);
    }
    old.clean_after(10 * PRODUCER_IDLE_MS_MAX);
    assert!(old.count_rows_of(KAFKA_TABLE) < 5, "the adopted producers expire");
}

#[test]
fn abort_leaves_own_producers_unchanged() {
    let (mut blue, mut green) = clusters_at(Level(4));
    blue.create("t", 1, &[]);
    blue.init("x", None).unwrap();
    let own = green.init("x", None).unwrap();
    let change = green.begin_precopy(&mut blue);
    assert_eq!(green.count_rows_of(PRECOPY_TABLE), 2);
    let own = green.init("x", Some(own)).unwrap();
    green.stop_migration(change);
    green.clean_copies();
    assert_eq!(green.init("x", Some(own)).unwrap().id, own.id);
}

#[test]
fn offsets_are_inactive_until_the_switch() {
    for succeeds in [false, true] {
        let (mut blue, mut green) = clusters_at(Level(4));
        blue.create("t", 1, &[]);
        blue.operate(Operation::NewProducer).unwrap();
        (0..2500).for_each(|group| blue.commit_offset(&group.to_string(), 1));
        let change = green.begin_precopy(&mut blue);
        blue.commit_offset("0", 2);
        blue.operate(Operation::Group {
            group: "2".into(),
            step: GroupStep::Delete,
        })
        .unwrap();
        green.commit_offset("own", 7);
        green.commit_offset("1", 7);
        green.reload_consumers();
        assert_eq!(green.machine.consumers.inactive().iter().count(), 2500);
        let expected = if succeeds {
            green.finish_topic_takeover(&mut blue, change);
            assert!(
                green.machine.consumers.inactive().iter().count() == 2,
                "only replaced offsets remain"
            );
            [Some(2), Some(1), None, Some(1), Some(7)]
        } else {
            green.stop_migration(change);
            [None, Some(7), None, None, Some(7)]
        };
        green.clean_copies();
        assert_eq!(
            ["0", "1", "2", "999", "own"].map(|it| green.committed_offset(it)),
            expected
        );
    }
}

#[test]
fn forced_takeover_hides_no_lost_record() {
    [1, 5].into_iter().for_each(force_without_batches);
}

fn force_without_batches(lost: usize) {
    let (mut blue, mut green) = clusters_at(Level(4));
    blue.create("t", 1, &[]);
    let (producer, by) = (
        blue.operate(Operation::NewProducer).unwrap(),
        blue.init("x", None).unwrap(),
    );
    let send = |run: &mut Run, first| {
        run.operate(batch(Some(Sequenced {
            producer,
            epoch: 0,
            first,
        })))
    };
    send(&mut blue, 0).unwrap();
    let change = green.begin_precopy(&mut blue);
    for first in [2, 4, 6, 8, 10].into_iter().take(lost) {
        send(&mut blue, first).unwrap();
    }
    blue.commit_offset("g", 4);
    green.precopy_from(&blue);
    let fence = blue.machine.applied();
    for step in [
        TakeoverStep::Fenced { fence },
        TakeoverStep::Open { fence, forced: true },
    ] {
        assert_eq!(
            code(green.control(Body::StepTakeover(StepTakeover { change, step }))),
            "done"
        );
    }
    assert_eq!(
        green
            .machine
            .consumers()
            .get(&green.stream_of("t"), "g")
            .map(|it| it.offset.0),
        Some(2)
    );
    assert_eq!(send(&mut green, 0).ok(), (lost < 5).then_some(0));
    assert_eq!(send(&mut green, 2), Ok(2));
    assert_eq!(green.range_of("t"), (0, 4));
    assert!(green.machine.kafka().groups.contains_key("g"));
    assert_eq!(green.init("x", Some(by)), Err(Code::PRODUCER_FENCED));
}
