"""Transactions with confluent-kafka, on clusters of one node."""

import json
import unittest

from confluent_kafka import Consumer, IsolationLevel, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec
from harness import APPS, Cluster, until
from reading import read

# Seconds that a call may take.
TIMEOUT = 60


def send(producer, topic, *values, **fields):
    """Waits for the delivery of the values, and returns the names of the errors."""
    errors = []
    for value in values:
        producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error), **{"partition": 0} | fields)
    assert producer.flush(TIMEOUT) == 0
    return {error.name() for error in errors if error}


class Base(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster())
        self.cluster.start("a")
        self.cluster.run("topic", "create", "t", "--partitions", 2)
        self.config = {"bootstrap.servers": self.cluster.addresses(), "log_level": 0, "reconnect.backoff.max.ms": 200}

    def producer(self, transactional_id, config=None):
        producer = Producer(self.config | {"transactional.id": transactional_id} | (config or {}))
        producer.init_transactions(TIMEOUT)
        # Without this lookup, librdkafka can take a second to find a new topic's leader.
        producer.list_topics(timeout=TIMEOUT)
        return producer

    def write(self, producer, topic, *values, **fields):
        self.assertEqual(send(producer, topic, *values, **fields), set())

    def begin(self, producer, topic, *values, **fields):
        producer.begin_transaction()
        self.write(producer, topic, *values, **fields)
        return producer

    def read(self, topic="t", isolation="read_committed"):
        return read(self.cluster.addresses(), topic, isolation)

    def error_of(self, call, *arguments):
        with self.assertRaises(KafkaException) as raised:
            call(*arguments)
        return raised.exception.args[0]

    def consumer(self, isolation="read_uncommitted"):
        own = {"group.id": "g", "enable.auto.commit": False, "isolation.level": isolation}
        consumer = Consumer(self.config | own)
        self.addCleanup(consumer.close)
        return consumer

    def committed(self, consumer, timeout=TIMEOUT):
        [partition] = consumer.committed([TopicPartition("t", 0)], timeout)
        self.assertIsNone(partition.error)
        return partition.offset


class Transactions(Base):
    def test_commit_covers_all_partitions(self):
        self.cluster.run("topic", "create", "u")
        producer = self.begin(self.producer("p"), "t", "a")
        self.write(producer, "t", "b", partition=1)
        self.write(producer, "u", "c")
        self.assertEqual(self.read("t") + self.read("u"), [])
        producer.commit_transaction(TIMEOUT)
        self.assertEqual(self.read("t") + self.read("u"), ["a", "b", "c"])

    def test_aborted_records_are_hidden(self):
        first, second = self.producer("first"), self.producer("second")
        self.begin(first, "t", "aborted 1")
        self.begin(second, "t", "a")
        self.write(first, "t", "aborted 2")
        first.abort_transaction(TIMEOUT)
        self.begin(first, "t", "b").commit_transaction(TIMEOUT)
        second.commit_transaction(TIMEOUT)
        self.assertEqual(self.read(), ["a", "b"])
        self.assertEqual(self.read("t", "read_uncommitted"), ["aborted 1", "a", "aborted 2", "b"])

    def test_open_transaction_holds_last_stable_offset(self):
        admin, plain = AdminClient(self.config), Producer(self.config)

        def ends():
            latest = {TopicPartition("t", 0): OffsetSpec.latest()}
            levels = (IsolationLevel.READ_COMMITTED, IsolationLevel.READ_UNCOMMITTED)
            listed = [admin.list_offsets(latest, isolation_level=level) for level in levels]
            return [future.result(TIMEOUT).offset for futures in listed for future in futures.values()]

        self.write(plain, "t", "before")
        producer = self.begin(self.producer("p"), "t", "open")
        self.write(plain, "t", "after")
        self.assertEqual((ends(), self.read()), ([1, 3], ["before"]))
        producer.commit_transaction(TIMEOUT)
        # The control record has an offset too.
        self.assertEqual((ends(), self.read()), ([4, 4], ["before", "open", "after"]))

    def test_new_instance_fences_old_one(self):
        old = self.begin(self.producer("p"), "t", "old")
        self.begin(self.producer("p"), "t", "new").commit_transaction(TIMEOUT)
        error = self.error_of(old.commit_transaction, TIMEOUT)
        self.assertEqual((error.code(), error.fatal()), (KafkaError._FENCED, True))
        self.assertEqual(self.read(), ["new"])

    def test_timeout_aborts_transaction(self):
        producer = self.begin(self.producer("p", {"transaction.timeout.ms": 3000}), "t", "expired")
        self.write(Producer(self.config), "t", "after")
        until("the timeout", self.read)
        self.assertFalse(self.error_of(producer.commit_transaction, TIMEOUT).retriable())
        self.assertEqual(self.read(), ["after"])

    def test_offsets_take_effect_at_commit(self):
        producer, consumer = self.producer("p"), self.consumer()
        self.write(Producer(self.config), "t", "a", "b", "c")
        consumer.commit(offsets=[TopicPartition("t", 0, 1)], asynchronous=False)
        for end, expected in ((producer.abort_transaction, 1), (producer.commit_transaction, 2)):
            producer.begin_transaction()
            producer.send_offsets_to_transaction([TopicPartition("t", 0, 2)], consumer.consumer_group_metadata())
            self.assertEqual(self.committed(consumer), 1)
            end(TIMEOUT)
            self.assertEqual(self.committed(consumer), expected)

    def test_pending_offsets_block_stable_fetch(self):
        producer, consumer = self.producer("p"), self.consumer("read_committed")
        self.write(Producer(self.config), "t", "a", "b")
        consumer.commit(offsets=[TopicPartition("t", 0, 1)], asynchronous=False)
        producer.begin_transaction()
        producer.send_offsets_to_transaction([TopicPartition("t", 0, 2)], consumer.consumer_group_metadata())
        error = self.error_of(self.committed, consumer, 0.5)
        self.assertIn(error.code(), (KafkaError._TIMED_OUT, KafkaError.UNSTABLE_OFFSET_COMMIT))
        producer.commit_transaction(TIMEOUT)
        self.assertEqual(self.committed(consumer), 2)

    def test_former_member_cannot_commit_offsets(self):
        producer, member = self.producer("p"), self.consumer()
        member.subscribe(["t"])
        until("the assignment", lambda: member.poll(0) or member.assignment())
        stale = member.consumer_group_metadata()
        member.close()
        self.begin(producer, "t", "zombie")
        error = self.error_of(producer.send_offsets_to_transaction, [TopicPartition("t", 0, 1)], stale, TIMEOUT)
        self.assertIn(error.code(), (KafkaError.UNKNOWN_MEMBER_ID, KafkaError.ILLEGAL_GENERATION))
        producer.abort_transaction(TIMEOUT)
        self.assertLess(self.committed(self.consumer()), 0)

    def test_compaction_retains_last_committed_value(self):
        configs = ("--config", "cleanup.policy=compact", "--config", "min.compaction.lag.ms=0")
        self.cluster.run("topic", "create", "c", *configs)
        producer = self.producer("p")
        self.begin(producer, "c", "replaced", "committed", key="k").commit_transaction(TIMEOUT)
        self.begin(producer, "c", "aborted", key="k").abort_transaction(TIMEOUT)
        self.begin(producer, "c", "open", key="k")
        until("compaction", lambda: "replaced" not in self.read("c"))
        self.assertEqual(self.read("c"), ["committed"])
        producer.commit_transaction(TIMEOUT)
        until("compaction after the commit", lambda: self.read("c") == ["open"])

    def test_transactional_commands_are_rejected(self):
        self.cluster.run("app", "install", APPS / "ledger-1")
        producer, command = self.producer("p"), '{"id":"a","owner":"A","balance":1}'
        producer.begin_transaction()
        self.assertEqual(send(producer, "ledger.commands.in", command, key="open"), {"INVALID_RECORD"})
        self.assertTrue(self.error_of(producer.commit_transaction, TIMEOUT).txn_requires_abort())
        producer.abort_transaction(TIMEOUT)
        # The application would refuse to open the account a second time.
        self.write(Producer(self.config), "ledger.commands.in", command, key="open")
        self.assertEqual([json.loads(reply)["outcome"] for reply in self.read("ledger.commands.out")], ["applied"])
        self.begin(producer, "t", "a").commit_transaction(TIMEOUT)
        self.assertEqual(self.read(), ["a"])


class Continuity(Base):
    def check_across(self, change):
        """Calls `change` while one transaction is aborted and two are open, and then ends those two."""
        committing, aborting = self.producer("committing"), self.producer("aborting")
        self.begin(committing, "t", "a").commit_transaction(TIMEOUT)
        self.begin(committing, "t", "aborted before").abort_transaction(TIMEOUT)
        self.begin(committing, "t", "b")
        committing.send_offsets_to_transaction([TopicPartition("t", 0, 1)], self.consumer().consumer_group_metadata())
        self.begin(aborting, "t", "aborted after")
        change()
        self.assertEqual(self.read(), ["a"])
        self.write(committing, "t", "c")
        committing.commit_transaction(TIMEOUT)
        aborting.abort_transaction(TIMEOUT)
        self.begin(self.producer("aborting"), "t", "d").commit_transaction(TIMEOUT)
        self.assertEqual(self.read(), ["a", "b", "c", "d"])
        self.assertEqual(self.committed(self.consumer()), 1)
        self.cluster.run("verify")

    def test_open_transactions_survive_crash(self):
        def crash():
            self.cluster.stop("a", kill=True)
            self.cluster.start("a")

        self.check_across(crash)

    def test_open_transactions_survive_migration(self):
        green = self.enterContext(Cluster())
        green.start("a")
        source = ("--from", self.cluster.addresses("http"))
        green.run("migrate", "start", *source, "--topics", "--follow")

        def switch():
            green.run("migrate", "switch", *source)
            self.cluster = green

        self.check_across(switch)
