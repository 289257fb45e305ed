"""ACLs are listed, enforced and deleted as they were created."""

import unittest

from confluent_kafka import ConsumerGroupTopicPartitions, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AclBinding, AclBindingFilter, AdminClient, ConfigResource, NewPartitions, NewTopic
from harness import Cluster
from test_features import only

ORDINARY = [
    *(("topic", "t", it) for it in ("read", "write", "describe", "describe_configs", "delete", "alter_configs", "all")),
    *(("group", "my app:1", it) for it in ("read", "describe", "delete")),
    *(("transactional_id", "x", it) for it in ("write", "describe")),
    *(("broker", "kafka-cluster", it) for it in ("create", "idempotent_write")),
]


def acl(kind, name, operation, form=AclBinding):
    return form(kind, name, "literal", "User:app", "*", operation, "allow")


class Acls(unittest.TestCase):
    def setUp(self):
        self.cluster = cluster = self.enterContext(Cluster())
        cluster.start("a")
        cluster.run("access", "begin", "--data", "a", "--write", "admin")
        cluster.token_file = cluster.directory / "admin"
        cluster.run("access", "require")
        for topic in ("t", "other"):
            cluster.run("topic", "create", topic)
        self.admin = AdminClient(self.config("admin", cluster.token_file.read_text().strip()))
        self.app = self.config("app", cluster.run("token", "create", "app", "--expires", "1d"))

    def config(self, name, token):
        sasl = {"sasl.mechanism": "PLAIN", "sasl.username": name, "sasl.password": token}
        return sasl | {
            "bootstrap.servers": self.cluster.addresses(),
            "security.protocol": "SASL_PLAINTEXT",
            "log_level": 0,
        }

    def allow(self, *entry):
        only(self.admin.create_acls([acl(*entry)]))

    def test_ordinary_acls_round_trip(self):
        for entry in ORDINARY:
            self.allow(*entry)
        self.cluster.stop("a")
        self.cluster.start("a")
        remaining, of_app = list(ORDINARY), AclBindingFilter("any", None, "any", "User:app", None, "any", "any")
        while remaining:
            self.assertCountEqual(self.admin.describe_acls(of_app).result(), [acl(*it) for it in remaining])
            entry = remaining.pop()
            self.assertEqual(only(self.admin.delete_acls([acl(*entry, AclBindingFilter)])), [acl(*entry)])
        self.assertEqual(self.cluster.attempt("role", "check", "app", "see").returncode, 1)
        with self.assertRaises(KafkaException):
            self.allow("broker", "other", "alter")

    def test_each_request_needs_its_own_acl(self):
        self.allow("topic", "t", "write")
        app, partitions = AdminClient(self.app), [TopicPartition("t", 0, 0)]
        self.assertEqual(list(app.list_topics(timeout=60).topics), ["t"])
        self.assertEqual(app.list_topics("other", 60).topics["other"].error.name(), "TOPIC_AUTHORIZATION_FAILED")

        def commit():
            offsets = only(app.alter_consumer_group_offsets([ConsumerGroupTopicPartitions("g", partitions)]))
            if error := offsets.topic_partitions[0].error:
                raise KafkaException(error)

        self.allow("group", "g", "read")
        for entry, request in (
            (("transactional_id", "x", "write"), lambda: self.start_producer("x")),
            (("transactional_id", "y", "write"), lambda: self.start_producer("y")),
            (("topic", "t", "read"), commit),
            (("group", "g", "delete"), lambda: only(app.delete_consumer_groups(["g"]))),
            (("topic", "t", "alter_configs"), lambda: only(app.describe_configs([ConfigResource("topic", "t")]))),
            (("topic", "t", "alter"), lambda: only(app.create_partitions([NewPartitions("t", 2)]))),
            (("topic", "t", "delete"), lambda: only(app.delete_topics(["t"]))),
            (("broker", "kafka-cluster", "create"), lambda: only(app.create_topics([NewTopic("new", 1)]))),
        ):
            with self.subTest(entry):
                self.assertRaisesRegex(KafkaException, "AUTHORIZATION_FAILED", request)
                self.allow(*entry)
                request()

    def test_group_commands_follow_acls(self):
        self.cluster.run("topic", "create", "db.orders.changes")
        self.allow("topic", "db.orders.changes", "read")
        self.allow("group", "g", "read")
        self.cluster.token_file.write_text(self.app["sasl.password"])
        self.cluster.run("group", "reset", "g", "--topic=db.orders.changes", "--to=latest")
        self.assertNotEqual(self.cluster.attempt("group", "delete", "g").returncode, 0)
        only(self.admin.delete_acls([acl("group", "g", "read", AclBindingFilter)]))
        self.allow("group", "g", "delete")
        self.cluster.run("group", "delete", "g")

    def start_producer(self, transactional_id):
        Producer(self.app | {"transactional.id": transactional_id}).init_transactions(60)

    def test_grant_covers_all_transactional_ids(self):
        self.cluster.run("role", "grant", "client", "app")
        self.allow("transactional_id", "x", "write")
        self.start_producer("y")
        self.assertIn("other", AdminClient(self.app).list_topics(timeout=60).topics)

    def test_acls_survive_cutover(self):
        self.allow("topic", "t", "read")
        self.cluster.run("access", "open")
        target, source = self.enterContext(Cluster()), ("--from", self.cluster.addresses("http"))
        target.start("a")
        self.cluster.run("topic", "defaults", "--config=retention.ms=-1")
        target.run("migrate", "start", *source, "--topics", "--follow")
        self.assertIn("retention.ms", target.attempt("migrate", "switch", "--dry-run", *source).stdout)
        target.run("migrate", "switch", *source)
        self.assertIn("ACL Read on Topic t", target.run("role", "check", "app", "follow", "t"))
