"""Reads a topic with confluent-kafka, to check what other clients have written."""

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition  # type: ignore[import-not-found]
from harness import until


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

        def is_complete() -> bool:
            while unfinished and (record := consumer.poll(1)) is not None:
                if not record.error():
                    values[record.partition()].append(record.value().decode())
                else:
                    assert record.error().code() == KafkaError._PARTITION_EOF, record.error()
                    unfinished.discard(record.partition())
            return not unfinished

        until(f"the end of every partition of {topic}", is_complete)
        return [value for partition in values.values() for value in partition]
    finally:
        consumer.close()
