"""A consumer keeps running while an application replaces its producer and changes the format of the events."""

import json
import shutil
import tempfile
import unittest
from pathlib import Path

from confluent_kafka import Consumer, Producer
from harness import APPS, Cluster, until

TOPIC = "ledger.transfers"


class Readers(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster())
        self.cluster.start("a")
        self.cluster.run("topic", "create", TOPIC, "--partitions=1")
        self.config = {"bootstrap.servers": self.cluster.addresses(), "log_level": 0}
        self.received = []

    def upgrade(self, version, program):
        package = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copy(APPS / "ledger-1/ledger.wasm", package)
        manifest = (APPS / "ledger-1/manifest.toml").read_text().replace("version = 1", f"version = {version}")
        downcast = f"event_version = 2\n[[streams.downcasts]]\nfrom = 2\nto = 1\nprogram = '{program}'\n"
        (package / "manifest.toml").write_text(manifest + downcast)
        self.cluster.run("app", "upgrade", "ledger", package)

    def transfer(self, amount):
        self.cluster.run("send", "ledger", "transfer", json.dumps({"from": "a", "to": "b", "amount": amount}))

    def receive(self, consumer, count):
        def has_all():
            if (message := consumer.poll(0.2)) is not None:
                self.assertIsNone(message.error())
                event = json.loads(message.value())
                self.received.append((event["amount"], event.get("release")))
            return len(self.received) >= count

        until("the events", has_all)
        consumer.commit(asynchronous=False)

    def check_unchanged_consumer(self, protocol):
        producer = Producer(self.config | {"transactional.id": "old", "compression.type": "zstd"})
        producer.init_transactions(60)
        for amount, end in ((1, producer.commit_transaction), (99, producer.abort_transaction)):
            producer.begin_transaction()
            producer.produce(TOPIC, json.dumps({"amount": amount}))
            producer.flush(60)
            end(60)
        settings = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False}
        consumer = Consumer(self.config | settings | {"group.protocol": protocol})
        self.addCleanup(consumer.close)
        consumer.subscribe([TOPIC])
        self.receive(consumer, 1)

        self.cluster.run("app", "install", APPS / "ledger-1", "--continue-topic", TOPIC)
        for account in "ab":
            self.cluster.run("send", "ledger", "open", json.dumps({"id": account, "owner": "A", "balance": 99}))
        self.transfer(2)
        self.upgrade(2, ".release = 2")
        self.transfer(3)
        self.cluster.run("change", "revert", "ledger")
        self.transfer(4)
        self.upgrade(3, ".release = 3")
        self.transfer(5)
        self.receive(consumer, 5)
        self.assertEqual(self.received, [(1, None), (2, None), (3, 2), (4, None), (5, 3)])

    def test_classic_consumer_is_unchanged(self):
        self.check_unchanged_consumer("classic")

    def test_incremental_consumer_is_unchanged(self):
        self.check_unchanged_consumer("consumer")
