"""What librdkafka's producers, consumers and admin client can do at one node."""

import json
import time
import unittest

from harness import APPS, Cluster, until
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
)
from kafka import KafkaAdminClient
from kafka import TopicPartition as Partition


def only(futures: dict):
    [future] = futures.values()
    return future.result(60)


class Features(unittest.TestCase):
    def setUp(self) -> None:
        self.cluster = cluster = self.enterContext(Cluster())
        cluster.run("cert", "create-ca")
        cluster.run("cert", "create-node", "a", "--host", "127.0.0.1")
        cluster.start("a", "--ca", "certs/ca.crt", "--certificate", "certs/a.crt")
        cluster.run("topic", "create", "t", "--partitions", 2)
        self.config = {"bootstrap.servers": cluster.addresses(), "log_level": 0}
        self.admin = AdminClient(self.config)

    def produce(self, topic: str, values: list, config: dict | None = None, **more) -> set:
        """Gives the errors."""
        producer, errors = Producer(self.config | (config or {})), []
        producer.poll(0)
        for value in values:
            producer.produce(topic, value, partition=0, on_delivery=lambda error, _: errors.append(error), **more)
        self.assertEqual(producer.flush(60), 0)
        return {error.name() for error in errors if error}

    def consumer(self, topic: str, config: dict | None = None) -> Consumer:
        own = {
            "group.id": "G.1",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "heartbeat.interval.ms": 100,
        }
        consumer = Consumer(self.config | own | (config or {}))
        self.addCleanup(consumer.close)
        consumer.subscribe([topic])
        return consumer

    def test_batches_stay_as_they_were_packed(self) -> None:
        headers = [("twice", b"1"), ("twice", None)]
        for codec, acks in (("gzip", 1), ("snappy", -1), ("lz4", 1), ("zstd", 0)):
            config = {"compression.type": codec, "acks": acks}
            self.assertFalse(self.produce("t", [b"x" * 100_000, None], config, headers=headers))
        read = [(record.value(), record.headers()) for record in self.consumer("t").consume(8, 60)]
        self.assertEqual(read, [(b"x" * 100_000, headers), (None, headers)] * 4)
        self.assertLess(json.loads(self.cluster.run("topic", "list", "--json"))["bytes"], 20_000)

    def test_a_reply_has_the_correlation_id_of_its_command(self) -> None:
        self.cluster.run("app", "install", APPS / "ledger-1")
        headers = {"command": "open", "correlation-id": "7"}
        self.assertFalse(
            self.produce("ledger.commands.in", ['{"id":"a","owner":"A","balance":1}'] * 2, key="a", headers=headers)
        )
        replies = [
            (reply.key(), json.loads(reply.value())["outcome"])
            for reply in self.consumer("ledger.commands.out").consume(2, 60)
        ]
        self.assertEqual(replies, [(b"7", "applied"), (b"7", "refused")])
        self.assertEqual(self.produce("ledger.commands.in", ["{}"], key="opne"), {"INVALID_RECORD"})

    def test_members_share_partitions(self) -> None:
        for strategy in ("range", "cooperative-sticky"):
            members = []

            def shares() -> list:
                return [member.poll(0) or len(member.assignment()) for member in members]

            for expected in ([2], [1, 1]):
                members.append(self.consumer("t", {"group.id": strategy, "partition.assignment.strategy": strategy}))
                until(f"{strategy} to give {expected}", lambda: shares() == expected)
            members.pop(0).close()
            until(f"{strategy} to give all back", lambda: shares() == [2])

    def test_groups_and_named_consumers_show_each_other(self) -> None:
        def offsets() -> list:
            listed = only(self.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions("G.1")]))
            return [(one.topic, one.offset) for one in listed.topic_partitions]

        self.produce("t", ["a", "b"])
        only(
            self.admin.alter_consumer_group_offsets([ConsumerGroupTopicPartitions("G.1", [TopicPartition("t", 0, 1)])])
        )
        named = json.loads(self.cluster.run("consumer", "list", "--json"))
        self.assertEqual((named["name"], named["lag"]), ("G.1", 1))
        self.cluster.run("consumer", "reset", named["stream"], "G.1", "--to", "end")
        self.assertEqual(offsets(), [("t", 2)])
        # confluent-kafka has no call for this.
        other = KafkaAdminClient(bootstrap_servers=self.cluster.addresses())
        other.delete_group_offsets("G.1", [Partition("t", 0)])
        other.close()
        self.assertEqual(offsets(), [])
        only(self.admin.delete_consumer_groups(["G.1"]))
        self.cluster.run("tail", "audit", "--consumer", "ours")
        self.assertEqual([group.group_id for group in self.admin.list_consumer_groups().result().valid], ["ours"])

    def test_topics_are_created_changed_and_deleted(self) -> None:
        admin = self.admin
        self.assertEqual(len(admin.describe_cluster().result().nodes), 1)
        only(admin.create_topics([NewTopic("Orders", 2, 3, config={"min.insync.replicas": "2"})]))
        only(admin.create_partitions([NewPartitions("Orders", 5)]))
        self.assertEqual(len(admin.list_topics().topics["Orders"].partitions), 5)
        self.produce("Orders", ["a", "b", "c"])
        self.assertEqual(only(admin.delete_records([TopicPartition("Orders", 0, 2)])).low_watermark, 2)
        reader = self.consumer("Orders")
        self.assertEqual(reader.poll(60).value(), b"c")
        change = ConfigEntry("retention.ms", "1", incremental_operation=AlterConfigOpType.SET)
        only(admin.incremental_alter_configs([ConfigResource("topic", "Orders", incremental_configs=[change])]))
        self.assertEqual(only(admin.describe_configs([ConfigResource("topic", "Orders")]))["retention.ms"].value, "1")
        until("retention", lambda: reader.get_watermark_offsets(TopicPartition("Orders", 0)) == (3, 3))
        only(admin.delete_topics(["Orders"]))
        self.assertTrue(admin.list_topics("Orders").topics["Orders"].error)
        self.cluster.run("settings", "set", "topic-auto-partitions", 3)
        self.assertFalse(self.produce("Orders", ["again"]))
        self.assertIn("delete Orders", self.cluster.run("audit"))

    def test_every_way_to_sign_in_has_the_same_grants(self) -> None:
        cluster, certs = self.cluster, self.cluster.directory / "certs"
        cluster.run("cert", "create-client", "bob")
        cluster.run("access", "begin", "--data", "a", "--write", "admin")
        cluster.token_file = cluster.directory / "admin"
        cluster.run("access", "require")
        cluster.run("topic", "create", "other")
        token = cluster.run("token", "create", "bob", "--expires", "90d")
        self.config |= {"security.protocol": "SASL_SSL", "ssl.ca.location": str(certs / "ca.crt")}

        def password(mechanism: str, secret: str) -> dict:
            return {"sasl.mechanism": mechanism, "sasl.username": "bob", "sasl.password": secret}

        admin = AdminClient(self.config | password("PLAIN", (cluster.directory / "admin").read_text().strip()))
        wanted = (("topic", "t", "write"), ("topic", "t", "read"), ("group", "G.", "read"))
        acls = [
            AclBinding(kind, name, "prefixed", "User:bob", "*", operation, "allow") for kind, name, operation in wanted
        ]
        for acl in acls:
            only(admin.create_acls([acl]))
        bobs = AclBindingFilter("any", None, "any", "User:bob", None, "any", "any")
        self.assertCountEqual(admin.describe_acls(bobs).result(), acls)
        for way in (
            {"sasl.mechanism": "OAUTHBEARER", "oauth_cb": lambda _: (token, time.time() + 600)},
            {
                "security.protocol": "SSL",
                "ssl.certificate.location": str(certs / "bob.crt"),
                "ssl.key.location": str(certs / "bob.key"),
            },
            password("PLAIN", token),
            password("SCRAM-SHA-256", token),
            password("SCRAM-SHA-512", token),
        ):
            self.assertEqual(
                [self.produce(topic, ["a"], way) for topic in ("t", "other")], [set(), {"TOPIC_AUTHORIZATION_FAILED"}]
            )
        reader = self.consumer("t", way)
        self.assertEqual([record.value() for record in reader.consume(5, 60)], [b"a"] * 5)
        reader.close()
        self.assertEqual(
            self.consumer("t", way | {"group.id": "H"}).poll(60).error().name(), "GROUP_AUTHORIZATION_FAILED"
        )
        for mechanism in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"):
            errors = []
            eve = Producer(self.config | password(mechanism, token + "0") | {"error_cb": errors.append})
            until("a refusal", lambda: eve.poll(0) and "not taken" in str(errors))
        self.assertCountEqual(only(admin.delete_acls([bobs])), acls)
        self.assertIn("no: none of the roles", cluster.attempt("role", "check", "bob", "produce", "t").stderr)
        self.assertNotIn(token[-64:], (cluster.directory / "a.log").read_text())
