"""Migrations from a Kafka port. `KAFKA_SOURCE=HOST:PORT` runs `AnySource` against a disposable broker instead."""

import json
import os
import shutil
import unittest
import uuid
from contextlib import closing
from http.client import HTTPConnection

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AclBindingFilter, AdminClient, ConfigResource, NewPartitions, NewTopic
from harness import Cluster, until
from mock_cluster import MockCluster
from scripted_source import ABORT, COMMIT, GZIP, TRANSACTIONAL, ScriptedSource, batch, control
from test_acls import acl
from test_features import only

COMPACTED = {
    "cleanup.policy": "compact",
    "min.compaction.lag.ms": "0",
    "segment.ms": "100",
    "min.cleanable.dirty.ratio": "0",
}


def settings(brokers):
    return {"bootstrap.servers": brokers, "log_level": 0}


def consumer(brokers, group="reading"):
    options = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest", "check.crcs": True}
    return Consumer(settings(brokers) | options | {"enable.partition.eof": True, "fetch.wait.max.ms": 10})


def contents(brokers, topic):
    """Returns each partition's offsets, and its committed records."""
    reader, found = consumer(brokers), []
    for partition in sorted(reader.list_topics(topic, 60).topics[topic].partitions):
        reader.assign([TopicPartition(topic, partition, OFFSET_BEGINNING)])
        records = []
        while not (record := reader.poll(60)).error():
            records.append((record.offset(), record.key(), record.value(), record.timestamp(), record.headers()))
        assert record.error().code() == KafkaError._PARTITION_EOF, record.error()
        found.append((reader.get_watermark_offsets(TopicPartition(topic, partition), 60), records))
    reader.close()
    return found


def latest(brokers, topic):
    ((offsets, records),) = contents(brokers, topic)
    return offsets, {key: it for key, it in {it[1]: it for it in records}.items() if it[2] is not None}


class Case(unittest.TestCase):
    def setUp(self):
        self.target, self.topic = self.enterContext(Cluster()), uuid.uuid4().hex[:8]
        self.target.start("a")
        self.brokers = self.open_source()
        self.admin = AdminClient(settings(self.brokers))

    def open_source(self):
        self.source = self.enterContext(Cluster())
        self.source.start("a")
        return self.source.addresses()

    def create(self, suffix="", partitions=1, config=None):
        only(self.admin.create_topics([NewTopic(self.topic + suffix, partitions, config=config or {})]))
        return self.topic + suffix

    def produce(self, numbers, topic=None, producer=None, codec="none"):
        if producer is None:
            producer = Producer(settings(self.brokers) | {"compression.type": codec, "batch.num.messages": 7})
        for number in numbers:
            producer.produce(topic or self.topic, str(number) * 9, str(number % 20), headers=[("h", None), ("h", "1")])
        self.assertEqual(producer.flush(60), 0)

    def migrate(self, command, *flags, code=0):
        selection = [f"--include-topic={self.topic}*"] if command == "start" else []
        done = self.target.attempt("migrate", command, f"--from=kafka://{self.brokers}", "--json", *selection, *flags)
        self.assertEqual(done.returncode, code, done)
        return json.loads(done.stdout or done.stderr)

    def status(self):
        return json.loads(self.target.run("migrate", "show", "--json"))

    def findings(self):
        with closing(HTTPConnection(self.target.addresses("http"))) as connection:
            connection.request("GET", "/v1/health")
            return [(it["code"], it["severity"]) for it in json.load(connection.getresponse())["findings"]]

    def await_problem(self, text):
        until(text, lambda: text in self.status()["kafka"]["problems"].get(self.topic, ""), interval=0.2)

    def switch(self, *flags):
        arguments = ["migrate", "switch", f"--from=kafka://{self.brokers}", *flags]
        until("the switch", lambda: self.target.attempt(*arguments).returncode == 0, interval=0.2)

    def await_losses(self):
        def report():
            done = self.target.attempt("migrate", "switch", f"--from=kafka://{self.brokers}", "--dry-run", "--json")
            return None if (found := json.loads(done.stdout))["blockers"] else found

        return until("the copy", report, interval=0.2)["losses"]

    def check_copy(self, topic=None, read=contents):
        self.assertEqual(read(self.target.addresses(), topic or self.topic), read(self.brokers, topic or self.topic))

    def error_of_write(self):
        producer, errors = Producer(settings(self.target.addresses())), []
        producer.produce(self.topic, "new", on_delivery=lambda error, _: errors.append(error and error.code()))
        producer.flush(60)
        return errors[0]


class AnySource(Case):
    def open_source(self):
        return os.environ.get("KAFKA_SOURCE") or super().open_source()

    def test_group_continues_after_kills(self):
        for name in "bc":
            self.target.start(name)
        self.create(partitions=3)
        self.produce(range(100))
        self.migrate("start", "--rows-per-second=200")
        self.assertEqual(self.error_of_write(), KafkaError.POLICY_VIOLATION)
        for first, codec in enumerate(("gzip", "snappy", "lz4", "zstd"), 1):
            self.produce(range(100 * first, 100 * first + 100), codec=codec)
            self.target.stop(leader := self.target.leader(), kill=True)
            self.target.start(leader)
        values = []

        def consume(brokers, count):
            member = consumer(brokers, self.topic)
            member.subscribe([self.topic])
            while len(values) < count:
                if not (record := member.poll(60)).error():
                    values.append(record.value().decode())
            member.commit(asynchronous=False)
            return member

        member = consume(self.brokers, 222)
        self.assertIn(f"group:{self.topic}", self.migrate("switch", "--dry-run", code=1)["blockers"])
        member.close()
        self.switch()
        self.check_copy()
        self.assertIsNone(self.error_of_write())
        consume(self.target.addresses(), 501).close()
        self.assertCountEqual(values, [*(str(number) * 9 for number in range(500)), "new"])
        self.target.run("migrate", "finalize")

    def test_transactions_keep_their_outcome(self):
        plain = [self.create(), self.create("-stamped", config={"message.timestamp.type": "LogAppendTime"})]
        compacted = self.create("-compacted", config=COMPACTED)
        producer = Producer(settings(self.brokers) | {"transactional.id": self.topic})
        producer.init_transactions(60)
        for first, end in enumerate((producer.abort_transaction, producer.commit_transaction, None)):
            producer.begin_transaction()
            for topic in [*plain, compacted]:
                self.produce(range(30 * first, 30 * first + 30), topic, producer)
            if end:
                end(60)
        self.migrate("start")
        self.assertIn("transaction is open", str(self.migrate("switch", "--accept=*", "--timeout=10", code=1)))
        producer.abort_transaction(60)
        self.switch()
        for topic in plain:
            self.check_copy(topic)
        self.check_copy(compacted, latest)

    def test_start_offsets_and_configs_are_copied(self):
        for topic, start in ((self.create(config={"retention.ms": "-1"}), 10), (self.create("-empty"), 30)):
            self.produce(range(30), topic)
            only(self.admin.delete_records([TopicPartition(topic, 0, start)]))
        self.migrate("start")
        only(self.admin.create_partitions([NewPartitions(self.topic, 2)]))
        self.produce(range(30), self.create("-later"))
        self.switch()
        for suffix in ("", "-empty", "-later"):
            self.check_copy(self.topic + suffix)
        admin = AdminClient(settings(self.target.addresses()))
        self.assertEqual(
            only(admin.describe_configs([ConfigResource("topic", self.topic)]))["retention.ms"].value, "-1"
        )

    def test_expired_offsets_are_skipped_and_listed(self):
        self.produce(range(10), self.create())
        purged = self.create("-repartition")
        number = self.migrate("start")["id"]
        self.target.run("migrate", "pause", number)
        for topic, start in ((self.topic, 15), (purged, 5)):
            self.produce(range(10), topic)
            only(self.admin.delete_records([TopicPartition(topic, 0, start)]))
        self.target.run("migrate", "resume", number)
        self.assertEqual(list(self.await_losses()), [f"skipped:{self.topic}"])
        self.assertIn("5 in partition 0 from 10 to 14", self.status()["kafka"]["skipped"][self.topic])
        self.migrate("switch", code=1)
        self.switch("--accept=skipped:*")
        self.check_copy()

    def test_commit_after_switch_is_reported(self):
        self.produce(range(3), self.create())

        def commit(group, offset):
            with closing(consumer(self.brokers, self.topic + group)) as member:
                member.commit(offsets=[TopicPartition(self.topic, 0, offset)], asynchronous=False)

        for group in ("-moved", "-forgotten"):
            commit(group, 1)
        self.migrate("start")
        self.switch()
        self.migrate("switch", "--dry-run")
        commit("-forgotten", 2)
        self.assertEqual(self.target.attempt("migrate", "finalize").returncode, 1)
        groups = until("the finding", lambda: self.status()["kafka"].get("late_groups"), interval=0.2)
        self.assertEqual(list(groups), [f"{self.topic}-forgotten"])
        until("the finding", lambda: ("split_brain", "critical") in self.findings(), interval=0.2)
        self.target.run("migrate", "finalize", "--force")

    def test_lost_topic_blocks_only_itself(self):
        self.produce(range(10), self.create())
        self.produce(range(10), other := self.create("-other"))
        self.migrate("start")
        only(self.admin.delete_topics([self.topic]))
        self.await_problem("does not list")
        self.migrate("switch", "--accept=topic:*", code=1)
        self.switch(f"--accept=topic:{self.topic}")
        self.check_copy(other)
        self.target.run("topic", "create", self.topic)

    def test_missed_tombstone_restarts_the_copy(self):
        self.produce(range(10), self.create(config=COMPACTED | {"delete.retention.ms": "1"}))
        number = self.migrate("start")["id"]
        self.target.run("migrate", "pause", number)
        producer = Producer(settings(self.brokers))
        producer.produce(self.topic, None, "3")

        def is_removed():
            self.produce([11], producer=producer)
            return all(record[1] != b"3" for record in contents(self.brokers, self.topic)[0][1])

        until("the tombstone's removal", is_removed, interval=0.2)
        self.target.run("migrate", "resume", number)
        self.switch()
        self.check_copy(read=latest)
        self.assertEqual(self.status()["resynchronizations"], 1)

    def test_late_record_is_critical(self):
        self.produce(range(3), self.create())
        self.target.run("topic", "create", self.topic)
        self.assertEqual(list(self.migrate("start", "--dry-run", code=1)["losses"]), [f"topic:{self.topic}"])
        self.migrate("start", code=1)
        number = self.migrate("start", f"--rename-topic={self.topic}=renamed")["id"]
        self.migrate("switch")
        self.assertEqual(contents(self.target.addresses(), "renamed"), contents(self.brokers, self.topic))
        self.produce([4])
        self.assertEqual(self.target.attempt("change", "finalize", number).returncode, 1)
        self.await_problem("from offset 3")
        self.produce([5], later := self.create("-later"))
        until("the new topic", lambda: later in self.status()["kafka"]["problems"], interval=0.2)
        self.assertIn(("split_brain", "critical"), self.findings())
        self.assertEqual([self.target.attempt("migrate", step).returncode for step in ("revert", "finalize")], [1, 1])
        self.target.run("migrate", "finalize", "--force")
        self.assertNotIn(("split_brain", "critical"), self.findings())


class SeachangeSource(Case):
    def test_replaced_records_are_reported(self):
        self.replace_records({}, range(10, 24))

    def test_compaction_hides_no_replaced_records(self):
        self.replace_records(COMPACTED, [10, 11, 12, *range(7), *range(7)])

    def replace_records(self, config, numbers):
        self.produce(range(7), self.create(config=config))
        data = self.source.directory / "a"
        self.source.stop("a")
        older = shutil.copytree(data, data.with_name("older"))
        self.source.start("a")
        self.produce(range(7))
        self.migrate("start")
        self.target.stop("a")
        self.source.stop("a")
        shutil.rmtree(data)
        older.rename(data)
        self.source.start("a")
        self.produce(numbers)
        until("the compaction", lambda: not config or len(contents(self.brokers, self.topic)[0][1]) == 10)
        self.target.start("a")
        self.await_problem("truncated")
        self.target.run("topic", "delete", self.topic)
        self.switch()
        self.check_copy()

    def test_source_certificate_is_verified(self):
        self.produce(range(3), self.create())
        for cluster in (self.target, self.source):
            cluster.run("cert", "create-ca")
            cluster.stop("a")
        self.source.run("cert", "create-node", "a", "--host", "127.0.0.1")
        self.source.start("a", "--ca", "certs/ca.crt", "--certificate", "certs/a.crt")
        self.target.start("a", "--kafka-source-file=source")
        for issuer, code in ((self.target, 1), (self.source, 0)):
            tls = f"security.protocol=SSL\nssl.ca.location={issuer.directory}/certs/ca.crt"
            (self.target.directory / "source").write_text(f"bootstrap.servers={self.brokers}\n{tls}")
            self.migrate("start", code=code)
        self.switch()
        self.check_copy()

    def test_credentials_stay_in_their_file(self):
        self.produce(range(3), self.create())
        admins = []
        for cluster in (self.target, self.source):
            cluster.run("access", "begin", "--data", "a", "--write", "admin")
            cluster.token_file = cluster.directory / "admin"
            cluster.run("access", "require")
            token = cluster.token_file.read_text().strip()
            login = settings(cluster.addresses()) | {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
            login |= {"sasl.username": "admin", "sasl.password": token}
            admins.append(AdminClient(login))
        only(admins[1].create_acls([acl("topic", self.topic, "read")]))
        self.target.stop("a")
        self.target.start("a", "--kafka-source-file=source")
        for name, value, code in (
            ("sasl.password", "wrong", 1),
            ("bootstrap.servers", self.target.addresses(), 1),
            *(("sasl.mechanism", it, 0) for it in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")),
        ):
            lines = [f"{key}={it}\n" for key, it in (login | {name: value}).items()]
            (self.target.directory / "source").write_text("".join(lines))
            self.migrate("start", "--acls", code=code)
        self.migrate("switch", "--accept=acl:Allow/User:admin/Alter/*")
        of_app = AclBindingFilter("any", None, "any", "User:app", None, "any", "any")
        self.assertEqual(admins[0].describe_acls(of_app).result(), [acl("topic", self.topic, "read")])
        files = [it for it in self.target.directory.rglob("*") if it.is_file() and token.encode() in it.read_bytes()]
        self.assertEqual([it.name for it in files], ["source"])


class Scripted(Case):
    def setUp(self):
        self.target, self.topic = self.enterContext(Cluster()), "orders"
        self.target.start("a")
        self.script = self.enterContext(ScriptedSource(self.topic))
        self.brokers = self.script.brokers

    def add(self, offsets, present=None, attributes=0, producer=-1):
        records = {offset: (b"%d" % offset, bytes(200)) for offset in (offsets if present is None else present)}
        self.script.batches.append(batch(offsets, records, attributes, producer))

    def copied_offsets(self):
        ((bounds, records),) = contents(self.target.addresses(), self.topic)
        return bounds, [record[0] for record in records]

    def copy_sparse_log(self):
        far, unknown = 1 << 32, 99
        self.add(range(2, 9), [3, 4, 7], GZIP)
        self.add(range(9, 11), [])
        self.add(range(12, 14), attributes=TRANSACTIONAL, producer=0)
        self.script.batches.append(control(14, unknown, producer=0))
        self.add(range(16, 17), attributes=TRANSACTIONAL, producer=0)
        self.script.batches.append(control(17, ABORT, producer=0))
        self.add(range(19, 20), attributes=TRANSACTIONAL, producer=1)
        self.script.batches.append(control(20, COMMIT, producer=1))
        self.add(range(far, far + 1))
        self.script.batches.append(control(far + 1, unknown))
        self.script.aborted = [(0, 12)]
        self.migrate("start", "--dry-run")
        self.migrate("start")
        self.switch()
        self.target.stop("a", kill=True)
        self.target.start("a")
        self.assertEqual(self.copied_offsets(), ((0, far + 2), [3, 4, 7, 19, far]))

    def test_gaps_and_unknown_controls_are_copied(self):
        self.copy_sparse_log()

    def test_unknown_control_commits_nothing(self):
        self.script.configs = {"cleanup.policy": "compact"}
        self.copy_sparse_log()

    def test_switch_lists_what_retention_deletes(self):
        self.add(range(100), attributes=GZIP)
        size = len(self.script.batches[0].data)
        self.script.configs = {"cleanup.policy": "compact,delete", "retention.bytes": str(size - 1)}
        self.migrate("start")
        self.assertEqual(list(self.await_losses()), ["retention:orders"])
        self.script.configs["retention.bytes"] = str(size)
        self.switch()
        self.assertEqual(self.copied_offsets(), ((0, 100), list(range(100))))

    def test_dry_run_covers_the_users(self):
        self.target.run("access", "begin", "--data", "a", "--write", "admin")
        self.target.token_file = self.target.directory / "admin"
        self.target.run("access", "require")
        self.script.group_types = {kind: kind for kind in ("classic", "consumer", "share", "streams")}
        self.script.settings = {"auto.create.topics.enable": "true", "offsets.retention.minutes": "10080"}
        self.script.readers = ["CN=billing,O=Acme", "audit"]
        report = self.migrate("start", "--acls", "--dry-run", code=1)
        self.assertEqual(list(report["losses"]), ["group:share", "principal:CN=billing,O=Acme", "protocol:streams"])
        self.assertEqual((list(report["warnings"]), report["groups"]), (["broker:auto.create.topics.enable"], 3))
        self.migrate("start", "--acls")
        self.switch("--accept=group:share", "--accept=protocol:*", "--map-principal=CN=billing,O=Acme=billing")
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "admin"}
        login["sasl.password"] = self.target.token_file.read_text().strip()
        admin = AdminClient(settings(self.target.addresses()) | login)
        acls = admin.describe_acls(AclBindingFilter("topic", self.topic, "literal", None, None, "any", "any")).result()
        self.assertCountEqual([binding.principal for binding in acls], ["User:billing", "User:audit"])


class MockSource(Case):
    def open_source(self):
        self.mock = self.enterContext(MockCluster(3))
        return self.mock.brokers

    def test_changing_leaders_are_followed(self):
        self.mock.call("topic_create", self.topic.encode(), 6, 3)
        self.migrate("start")
        for turn in range(3):
            for partition in range(6):
                self.mock.call("partition_set_leader", self.topic.encode(), partition, 1 + (turn + partition % 2) % 3)
            self.mock.call("broker_set_down", idle := 1 + (turn + 2) % 3)
            self.produce(range(200))
            until(
                "the copy", lambda count=200 * (turn + 1): self.status()["streams"][0]["taken"] == count, interval=0.2
            )
            self.mock.call("broker_set_up", idle)
        self.switch("--accept=configs", "--accept=groups")
        self.check_copy()
