//! Producers that a takeover copies while the source serves.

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

    fn clean_copies(&mut self) {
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
        let producer = producers[number].clone().unwrap();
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
