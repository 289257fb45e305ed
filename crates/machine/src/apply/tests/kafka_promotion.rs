//! Kafka clients after a promotion of the standbys.

use super::Run;
use super::kafka::batch;
use crate::LEVEL_MAX;
use crate::kafka::{Code, Operation};

fn cluster() -> Run {
    let mut run = Run::at(LEVEL_MAX);
    assert_eq!(run.create("t", 1, &[]), "done");
    assert_eq!(run.create("a", 1, &[("cleanup.policy", "compact")]), "done");
    run
}

#[test]
fn promotion_aborts_transactions_and_fences_their_producers() {
    let mut old = cluster();
    let producer = old.init("x", None).unwrap();
    old.write_in(producer, 0, "a", "k=1").unwrap();
    let mut new = old.promoted();
    assert_eq!(new.write_in(producer, 1, "a", "k=2"), Err(Code::INVALID_PRODUCER_EPOCH));
    assert_eq!(new.end(producer, true, false), Err(Code::PRODUCER_FENCED));
    new.clean_after(0);
    assert!(new.machine.kafka().open_transactions.is_empty());
    let producer = new.init("x", None).unwrap();
    new.write_in(producer, 0, "a", "k=3").unwrap();
    new.end(producer, true, false).unwrap();
    assert_eq!(new.committed("a").trim_matches('.'), "3");
}

#[test]
fn lost_transactional_producer_is_fenced() {
    let mut old = cluster();
    let mut new = old.promoted();
    let mut producer = old.init("x", None).unwrap();
    assert_eq!(new.write_in(producer, 0, "a", "k=1"), Err(Code::INVALID_PRODUCER_EPOCH));
    assert_eq!(new.end(producer, true, false), Err(Code::PRODUCER_FENCED));
    producer.id ^= 1 << 47;
    assert_eq!(new.end(producer, true, false), Err(Code::INVALID_PRODUCER_ID_MAPPING));
}

#[test]
fn idempotent_producer_is_fenced_if_it_lost_batches() {
    let mut old = cluster();
    let known = old.operate(Operation::NewProducer).unwrap();
    old.operate(batch(known, 0, 0)).unwrap();
    let (mut new, mut recovered) = (old.promoted(), old.recovered(1));
    let lost = old.operate(Operation::NewProducer).unwrap();
    let gap = Err(Code::OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_eq!(recovered.operate(batch(known, 0, 4)), gap);
    for producer in [known, lost] {
        assert_eq!(new.operate(batch(producer, 0, 4)), Err(Code::INVALID_PRODUCER_EPOCH));
        assert!(new.operate(batch(producer, 1, 0)).is_ok());
        assert_eq!(new.operate(batch(producer, 1, 4)), gap);
    }
}

#[test]
fn idempotent_producer_is_fenced_without_a_gap() {
    let mut old = cluster();
    let [active, idle] = [(); 2].map(|()| old.operate(Operation::NewProducer).unwrap());
    old.operate(batch(active, 0, 0)).unwrap();
    let mut new = old.promoted();
    assert_eq!(new.operate(batch(active, 0, 0)), Ok(0), "a retry is still recognized");
    for (producer, first) in [(active, 2), (idle, 0), (idle, 2)] {
        assert_eq!(
            new.operate(batch(producer, 0, first)),
            Err(Code::INVALID_PRODUCER_EPOCH)
        );
    }
    let started = new.operate(Operation::NewProducer).unwrap();
    for (producer, epoch) in [(active, 1), (started, 0)] {
        assert!(
            [0, 2]
                .into_iter()
                .all(|first| new.operate(batch(producer, epoch, first)).is_ok())
        );
    }
}

#[test]
fn batch_in_another_partition_keeps_the_fence() {
    let mut old = cluster();
    assert_eq!(old.create("other", 1, &[]), "done");
    let producer = old.operate(Operation::NewProducer).unwrap();
    old.operate(batch(producer, 0, 0)).unwrap();
    let mut new = old.promoted();
    let mut elsewhere = batch(producer, 1, 0);
    if let Operation::Produce { produce } = &mut elsewhere {
        produce.topic = "other".into();
    }
    new.operate(elsewhere).unwrap();
    for first in [2, 4] {
        assert_eq!(
            new.operate(batch(producer, 0, first)),
            Err(Code::INVALID_PRODUCER_EPOCH)
        );
    }
}
