"""A consume-transform-produce loop with confluent-kafka, as test_exactly_once.py describes it."""

import os
import signal
import sys
from collections.abc import Callable

from confluent_kafka import Consumer, KafkaException, Producer  # type: ignore[import-not-found]


def retry(call: Callable[[], object]) -> None:
    """Repeats a transactional call until it succeeds, or fails with an error that is not retriable."""
    while True:
        try:
            call()
            return
        except KafkaException as failure:
            if not failure.args[0].retriable():
                raise


brokers, stall_at = sys.argv[1:]
config = {"bootstrap.servers": brokers, "reconnect.backoff.max.ms": 200}
producer = Producer(config | {"transactional.id": "copy"})
retry(producer.init_transactions)
protocol = os.environ.get("GROUP_PROTOCOL")
membership = {"group.protocol": protocol} if protocol else {"session.timeout.ms": 3000, "heartbeat.interval.ms": 200}
consumer = Consumer(
    config
    | membership
    | {
        "group.id": "copy",
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        "isolation.level": "read_committed",
    }
)
consumer.subscribe(["input"])
while True:
    records = [record for record in consumer.consume(20, 0.1) if not record.error()]
    if not records:
        continue
    group, positions = consumer.consumer_group_metadata(), consumer.position(consumer.assignment())
    producer.begin_transaction()
    for record in records:
        producer.produce("output", record.value(), record.key(), partition=record.partition())
        if record.value().decode() == stall_at:
            signal.pause()
    retry(lambda: producer.send_offsets_to_transaction(positions, group))  # noqa: B023
    retry(producer.commit_transaction)
