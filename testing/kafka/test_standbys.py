"""Producers during a suspension by the bound on the loss, and after a promotion."""

import json
import signal
import unittest

from confluent_kafka import KafkaException, Producer
from harness import Cluster, until


class Standbys(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster())
        self.cluster.start("a", "--zone", "east")
        self.cluster.start("b", "--standby", "--zone", "west")
        self.cluster.run("topic", "create", "t", "--partitions=1")
        until("the standby", lambda: self.status()["can_take_over"])
        self.config = {"bootstrap.servers": self.cluster.addresses(), "log_level": 0, "enable.idempotence": True}
        self.deliveries = []

    def status(self):
        at = self.cluster.nodes["a"]["http"]
        return json.loads(self.cluster.attempt("standby", "status", "--json", "--at", at).stdout)

    def produce(self, producer, value):
        def record(error, message):
            self.deliveries.append(error.name() if error else message.offset())

        producer.produce("t", value, None, 0, record)

    def test_suspension_delays_records(self):
        producer = Producer(self.config | {"bootstrap.servers": self.cluster.nodes["a"]["kafka"]})
        self.cluster.run("settings", "set", "standby-lag-max-ms", "2s")
        self.produce(producer, "before")
        producer.flush(60)
        self.cluster.processes["b"].send_signal(signal.SIGSTOP)
        until("the suspension", lambda: self.status()["suspended"])
        for value in ("first", "second"):
            self.produce(producer, value)
        self.assertEqual(producer.flush(3), 2)
        self.cluster.processes["b"].send_signal(signal.SIGCONT)
        producer.flush(60)
        self.assertEqual(self.deliveries, [0, 1, 2])

    def test_promotion_fences_producers(self):
        producer, transactional = Producer(self.config), Producer(self.config | {"transactional.id": "x"})
        self.produce(producer, "kept")
        producer.flush(60)
        transactional.init_transactions(60)
        self.cluster.settled()
        self.cluster.stop("a", kill=True)
        report = json.loads(self.cluster.run("standby", "promote", "--destroyed", "east", "--json"))
        self.assertIn({"topic": "t", "partition": 0, "from": 1}, report["reused_offsets"])

        self.produce(producer, "after")
        producer.flush(60)
        self.assertEqual(self.deliveries, [0, "INVALID_PRODUCER_EPOCH"])
        transactional.begin_transaction()
        with self.assertRaisesRegex(KafkaException, "FENCED"):
            transactional.produce("t", "after")
            transactional.commit_transaction(60)

        self.deliveries.clear()
        started = Producer(self.config)
        self.produce(started, "new")
        started.flush(60)
        self.assertEqual(self.deliveries, [1])
