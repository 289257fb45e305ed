"""Groups of confluent-kafka consumers with group.protocol=consumer (KIP-848)."""

import sys
import unittest

from confluent_kafka import Consumer, ConsumerGroupState, ConsumerGroupType, KafkaError, KafkaException, Producer
from confluent_kafka.admin import AdminClient
from harness import Cluster, until
from programs import HERE
from test_exactly_once import check_exactly_once
from test_features import only


class Member:
    """A consumer that records its rebalances and the values that it reads."""

    def __init__(self, config, topics):
        self.consumer = Consumer(config)
        self.owned, self.revoked, self.values = set(), [], []
        self.consumer.subscribe(topics, on_assign=self.assign, on_revoke=self.revoke)

    def assign(self, _, partitions):
        self.owned |= {(one.topic, one.partition) for one in partitions}

    def revoke(self, _, partitions):
        self.revoked += [(one.topic, one.partition) for one in partitions]
        self.owned -= set(self.revoked[len(self.revoked) - len(partitions) :])

    def poll(self):
        for record in self.consumer.consume(100, 0.001):
            if not record.error():
                self.values.append(record.value().decode())
            elif record.error().code() != KafkaError.UNKNOWN_TOPIC_OR_PART:
                raise KafkaException(record.error())


class ConsumerProtocol(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster())
        self.cluster.start("a")
        self.cluster.run("topic", "create", "t", "--partitions", 4)
        self.config = {"bootstrap.servers": self.cluster.addresses(), "log_level": 0}
        self.members = []
        self.addCleanup(lambda: [self.leave(member) for member in self.members[:]])

    def join(self, *topics, **config):
        defaults = {"group.id": "g", "group.protocol": "consumer", "auto.offset.reset": "earliest"}
        self.members.append(Member(self.config | defaults | config, list(topics)))
        return self.members[-1]

    def leave(self, member):
        self.members.remove(member)
        member.consumer.close()

    def poll_until(self, what, holds):
        def poll():
            for member in self.members:
                member.poll()
            owned = [partition for member in self.members for partition in member.owned]
            self.assertEqual(len(owned), len(set(owned)), "a partition has two owners")
            return holds()

        until(what, poll)

    def balance(self, *counts):
        self.poll_until(f"{counts} partitions", lambda: sorted(len(one.owned) for one in self.members) == [*counts])

    def test_new_member_pauses_only_moved_partitions(self):
        self.cluster.run("topic", "create", "wide", "--partitions", 300)
        for _ in range(100):
            self.join("wide")
        self.balance(*[3] * 100)
        for member in self.members:
            member.revoked.clear()
        new = self.join("wide")
        self.balance(*[2] * 3, *[3] * 98)
        self.assertEqual(sorted(one for member in self.members for one in member.revoked), sorted(new.owned))
        self.assertEqual(len(new.owned), 2)

    def test_offsets_survive_protocol_changes(self):
        producer = Producer(self.config)
        for number, protocol in enumerate(("classic", "consumer", "classic")):
            producer.produce("t", str(number), partition=0)
            producer.flush(60)
            member = self.join("t", **{"group.protocol": protocol})
            self.poll_until("a record", lambda member=member: member.values)
            self.assertEqual(member.values, [str(number)])
            other = self.join("t", **{"group.protocol": "classic" if protocol == "consumer" else "consumer"})
            with self.assertRaises(KafkaException):
                self.poll_until("the rejection of the other protocol", lambda: False)
            self.leave(other)
            self.leave(member)

    def test_static_member_keeps_its_partitions(self):
        static, other = self.join("t", **{"group.instance.id": "box"}), self.join("t")
        self.balance(2, 2)
        owned = set(static.owned)
        other.revoked.clear()
        self.leave(static)
        restarted = self.join("t", **{"group.instance.id": "box"})
        self.balance(2, 2)
        self.assertEqual((restarted.owned, other.revoked), (owned, []))

    def test_pattern_follows_topics_with_range_assignor(self):
        for _ in range(2):
            self.join("^t.*", **{"group.remote.assignor": "range"})
        self.balance(2, 2)
        self.cluster.run("topic", "create", "t2", "--partitions", 4)
        self.balance(4, 4)
        self.assertEqual(sorted(sorted({one for _, one in it.owned}) for it in self.members), [[0, 1], [2, 3]])
        admin = AdminClient(self.config)
        group = only(admin.describe_consumer_groups(["g"]))
        described = (group.type, group.state, group.partition_assignor, len(group.members))
        self.assertEqual(described, (ConsumerGroupType.CONSUMER, ConsumerGroupState.STABLE, "range", 2))
        listed = admin.list_consumer_groups(types={ConsumerGroupType.CONSUMER}).result().valid
        self.assertEqual([group.group_id for group in listed], ["g"])
        self.cluster.run("topic", "delete", "t2")
        self.balance(2, 2)


class ExactlyOnce(unittest.TestCase):
    def test_transactions_commit_offsets_once(self):
        program = ["env", "GROUP_PROTOCOL=consumer", sys.executable, HERE / "copy_confluent.py"]
        check_exactly_once(self, program, rounds=1, setting=("consumer-session-seconds", 6))
