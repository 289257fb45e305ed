"""Clients receive a precise error or the end of a partition, instead of waiting."""

import unittest

from confluent_kafka import Consumer, KafkaException, Producer, ShareConsumer, TopicPartition
from harness import Cluster, until


class ClientErrors(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster())
        self.cluster.start("a")
        self.cluster.run("topic", "create", "t", "--config=cleanup.policy=compact", "--config=delete.retention.ms=0")
        self.config = {"bootstrap.servers": self.cluster.addresses(), "log_level": 0}

    def test_only_invalid_records_are_named(self):
        producer, errors = Producer(self.config | {"linger.ms": 60_000}), []
        producer.list_topics("t", 60)
        for key in ("a", None, "b", None):
            producer.produce("t", "value", key, 0, lambda error, _: errors.append(error.name()))
        producer.flush(60)
        self.assertEqual(errors, ["_INVALID_DIFFERENT_RECORD", "INVALID_RECORD"] * 2)

    def test_share_consumer_fails(self):
        consumer = ShareConsumer(self.config | {"group.id": "g"})
        consumer.subscribe(["t"])
        with self.assertRaisesRegex(KafkaException, "ShareGroupHeartbeat"):
            for _ in range(30):
                consumer.poll(1)

    def test_reader_passes_expired_marker(self):
        producer = Producer(self.config | {"transactional.id": "x", "transaction.timeout.ms": 600_000})
        producer.init_transactions(60)
        producer.begin_transaction()
        producer.produce("t", None, "deleted")
        producer.commit_transaction(60)
        producer.begin_transaction()
        producer.produce("t", "value", "open")
        producer.flush(60)
        self.cluster.run("topic", "alter", "t", "--config=min.compaction.lag.ms=0")
        # The marker expires together with the tombstone.
        until("the expiry", lambda: "deleted" not in self.cluster.run("tail", "t", "--partition=0", "--from=0"))
        consumer = Consumer(self.config | {"group.id": "g", "enable.partition.eof": True})
        self.addCleanup(consumer.close)
        consumer.assign([TopicPartition("t", 0, 0)])
        message = consumer.poll(30)
        self.assertEqual(message and (message.error().name(), message.offset()), ("_PARTITION_EOF", 2))
