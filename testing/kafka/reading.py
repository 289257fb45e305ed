"""Reads a topic with confluent-kafka, to check what other clients have written."""

import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition  # type: ignore[import-not-found]


def read(brokers: str, topic: str, isolation: str = "read_committed") -> list[str]:
    """Returns all values that are visible at the isolation level, ordered by partition and then by offset."""
    consumer = Consumer(
        {
            "bootstrap.servers": brokers,
            "group.id": "reading",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "isolation.level": isolation,
            "check.crcs": True,
            "fetch.wait.max.ms": 10,
            "log_level": 0,
        }
    )
    try:
        unfinished = set(consumer.list_topics(topic, 60).topics[topic].partitions)
        assert unfinished, f"the topic {topic} does not exist"
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in unfinished])
        values: dict[int, list[str]] = {partition: [] for partition in sorted(unfinished)}
        deadline = time.monotonic() + 60
        while unfinished:
            assert time.monotonic() < deadline, f"the partitions {unfinished} of {topic} were not read to their end"
            if (record := consumer.poll(1)) is None:
                continue
            if not record.error():
                values[record.partition()].append(record.value().decode())
            else:
                assert record.error().code() == KafkaError._PARTITION_EOF, record.error()
                unfinished.discard(record.partition())
        return [value for partition in values.values() for value in partition]
    finally:
        consumer.close()
