"""Every client keeps writing and reading while its topic moves to another cluster, back, and there again."""

import json
import unittest
from collections import defaultdict

import test_changes
from harness import APPS, Cluster, until
from programs import PROGRAMS


def flights_in(cluster: Cluster) -> dict[str, list[int]]:
    """Returns the numbers of the applied commands, by client."""
    flights = defaultdict(list)
    for line in cluster.run("tail", "flights.late").splitlines():
        _, origin, flight = line.split("\t")
        flights[origin].append(int(json.loads(flight)["date"]))
    return flights


class Migration(unittest.TestCase):
    flows = test_changes.Changes.flows

    def test_clients_follow_every_switch(self) -> None:
        test_changes.report_missing_clients(self)
        blue, green = self.enterContext(Cluster()), self.enterContext(Cluster())
        # Both nodes have the broker id 1, so clients must notice that only its address has changed.
        for cluster in (blue, green):
            cluster.start("a")
            cluster.run("app", "install", APPS / "flights-1")
        self.traffic = [test_changes.Traffic(client, blue) for client in PROGRAMS]
        for one in self.traffic:
            self.addCleanup(one.end)
        self.flows("the start")
        source = ("--from", blue.addresses("http"))
        green.run("migrate", "start", *source, "--app", "flights", "--topics", "--follow")
        self.flows("the copy")
        for step in (("switch", *source), ("revert",), ("switch", *source)):
            green.run("migrate", *step)
            self.flows(f"a {step[0]}")
        # A producer learns the new address only from the old cluster, and `flows` does not wait for those of commands.
        for client, sent in [(one.client, one.sent) for one in self.traffic]:
            until(f"the commands of {client}", lambda: len(flights_in(green)[client]) > sent)
        green.run("migrate", "finalize")
        blue.stop("a")
        self.flows("the end of the old cluster")

        for one in self.traffic:
            one.stop.set()
        self.assertEqual({producer.wait(120) for one in self.traffic for producer in one.producers}, {0})
        flights = flights_in(green)
        for one in self.traffic:
            with self.subTest(one.client):
                until("the last record", lambda: len(set(one.read)) == one.sent)
                self.assertEqual(flights[one.client], list(range(one.sent)))
                # kafkajs rejoins its group to find the new coordinator, and rereads what it could not commit.
                read = list(dict.fromkeys(one.read)) if one.client == "kafkajs" else one.read
                for key in range(7):
                    self.assertEqual([number for number in read if number % 7 == key], list(range(key, one.sent, 7)))
        green.run("verify")
