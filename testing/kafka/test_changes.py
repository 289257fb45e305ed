"""Every client writes and reads while leaders are killed, nodes are restarted in turn, and the application's version is switched."""

import itertools
import json
import os
import subprocess
import threading
import time
import unittest
from collections import defaultdict

from harness import APPS, Cluster, until
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient
from programs import MISSING, PROGRAMS, command

# Seconds between two records of a client.
PACE = 0.03
BINARY_BEFORE = os.environ.get("SEACHANGE_BEFORE")


class Traffic:
    """One client: it writes numbers to a topic and as flights to the application, and reads the topic in a group."""

    def __init__(self, client: str, cluster: Cluster) -> None:
        cluster.run("topic", "create", client, "--partitions", 3)
        brokers = cluster.addresses()
        quiet = {"text": True, "stderr": subprocess.DEVNULL}
        self.client, self.sent, self.read, self.times = client, 0, [], []
        self.consumer = subprocess.Popen(command(client, brokers, client, client), stdout=subprocess.PIPE, **quiet)
        topics = (client, "flights.commands.in")
        self.producers = [
            subprocess.Popen(command(client, brokers, topic), stdin=subprocess.PIPE, **quiet) for topic in topics
        ]
        self.stop = threading.Event()
        for work in (self.write, self.listen):
            threading.Thread(target=work, daemon=True).start()

    def write(self) -> None:
        while not self.stop.wait(PACE):
            flight = {"date": str(self.sent), "delay": 99, "distance": 1, "origin": self.client, "destination": "X"}
            # kcat reads its input by the KiB.
            print(f"{self.sent % 7}|{self.sent:01024}", file=self.producers[0].stdin, flush=True)
            print(f"flight|{json.dumps(flight)}", file=self.producers[1].stdin, flush=True)
            self.sent += 1
        for producer in self.producers:
            producer.stdin.close()

    def listen(self) -> None:
        with self.consumer.stdout as lines:
            for line in lines:
                self.read.append(int(line.split("|")[1]))
                self.times.append(time.monotonic())

    def end(self) -> None:
        self.stop.set()
        for process in (self.consumer, *self.producers):
            process.kill()
            process.wait()


def report_missing_clients(test: unittest.TestCase) -> None:
    for client in MISSING:
        with test.subTest(client):
            test.skipTest(f"{client} is not installed")


class Changes(unittest.TestCase):
    def setUp(self) -> None:
        self.cluster = self.enterContext(Cluster())
        for name in "abc":
            self.cluster.start(name, binary=BINARY_BEFORE)
        self.cluster.run("app", "install", APPS / "flights-1")
        self.traffic = [Traffic(client, self.cluster) for client in PROGRAMS]
        for one in self.traffic:
            self.addCleanup(one.end)

    def flows(self, after: str) -> None:
        """Waits until every client has read what is written from now on, and tells the longest time without delivery."""
        for one, wanted in [(one, one.sent + 30) for one in self.traffic]:
            until(f"{one.client} after {after}", lambda: len(set(one.read)) > wanted)
        gaps = {one.client: round(max(b - a for a, b in itertools.pairwise(one.times)), 2) for one in self.traffic}
        print(f"{after}: seconds without delivery {gaps}")
        for one in self.traffic:
            del one.times[:-1]

    def members(self) -> dict:
        admin = AdminClient({"bootstrap.servers": self.cluster.addresses()})
        groups = admin.describe_consumer_groups(list(PROGRAMS)).items()
        return {name: [member.member_id for member in group.result().members] for name, group in groups}

    def test_clients_survive_a_killed_leader(self) -> None:
        report_missing_clients(self)
        self.flows("the start")
        # kafkajs can take a minute to catch up, which is too long for a smoke test. The next test covers it.
        self.traffic = [one for one in self.traffic if one.client != "kafkajs"]
        self.cluster.stop(self.cluster.leader(), kill=True)
        self.flows("a leader killed")

    def test_every_record_comes_once_and_in_order(self) -> None:
        cluster = self.cluster
        report_missing_clients(self)
        self.flows("the start")
        members = self.members()
        self.flows("no change")
        cluster.run("app", "upgrade", "flights", APPS / "flights-2")
        self.flows("a version switch")
        for _ in range(2):
            cluster.stop(leader := cluster.leader(), kill=True)
            self.flows("a leader killed")
            cluster.start(leader, binary=BINARY_BEFORE)
        for name in "abc":
            cluster.stop(name)
            cluster.start(name)
            self.flows("a node restarted")
        for one in self.traffic:
            one.stop.set()
        self.assertEqual({producer.wait(120) for one in self.traffic for producer in one.producers}, {0})
        flights, members_now = defaultdict(list), self.members()
        for line in cluster.run("tail", "flights.late").splitlines():
            _, origin, flight = line.split("\t")
            flights[origin].append(int(json.loads(flight)["date"]))
        for one in self.traffic:
            with self.subTest(one.client):
                until("the last record", lambda: len(set(one.read)) == one.sent)
                self.assertEqual(flights[one.client], list(range(one.sent)))
                if one.client == "kafkajs":
                    # It looks for a coordinator only when it joins: it starts anew, and reads again what it could not commit.
                    one.read = list(dict.fromkeys(one.read))
                else:
                    self.assertEqual(members_now[one.client], members[one.client])
                for key in range(7):
                    self.assertEqual(
                        [number for number in one.read if number % 7 == key], list(range(key, one.sent, 7))
                    )
        # What kafkajs has written lies there once, too.
        reader = Consumer({"bootstrap.servers": cluster.addresses(), "group.id": "counting"})
        self.addCleanup(reader.close)
        for one in self.traffic:
            self.assertEqual(
                sum(reader.get_watermark_offsets(TopicPartition(one.client, n))[1] for n in range(3)), one.sent
            )
        cluster.run("verify")
