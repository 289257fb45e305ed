"""Running clients of several librdkafka releases follow the leader. `cargo xtask kafka releases` installs them."""

import json
import os
import shutil
import subprocess
import sys
import time
import unittest
from pathlib import Path

from confluent_kafka.admin import AclBinding, AdminClient
from harness import Cluster, until

RELEASES = {Path(path).name: Path(path) for path in os.environ.get("KAFKA_RELEASES", "").split(os.pathsep) if path}
# These releases move only to a leader with a higher epoch.
STRICT = ("2.4.", "2.5.", "2.6.")
# These releases also run as a wrapper that does not report the version of librdkafka.
WRAPPED = ("2.6.1", "2.8.0")


class Client:
    def __init__(self, cluster: Cluster, release: str, is_wrapped: bool) -> None:
        self.name = f"wrapped-{release}" if is_wrapped else release
        self.is_strict, self.is_wrapped = release.startswith(STRICT), is_wrapped
        self.sent: list[str] = []
        self.output = cluster.directory / f"{self.name}.out"
        config = {"bootstrap.servers": cluster.addresses(), "log_level": 0, "reconnect.backoff.max.ms": 200}
        if is_wrapped:
            config |= {"client.software.name": "wrapper", "client.software.version": "24.8"}
        cluster.run("topic", "create", self.name)
        command = [sys.executable, Path(__file__).with_name("round_trip.py"), json.dumps(config), self.name]
        variables = os.environ | {"PYTHONPATH": str(RELEASES[release] / "python")}
        with open(self.output, "w") as output:
            self.process = subprocess.Popen(command, env=variables, stdin=subprocess.PIPE, stdout=output, text=True)

    def send(self) -> None:
        self.sent.append(str(len(self.sent)))
        print(self.sent[-1], file=self.process.stdin, flush=True)

    def receive(self, after: str) -> list[str]:
        until(f"client {self.name} after {after}", lambda: self.sent[-1] in self.output.read_text().split(), 60)
        return self.output.read_text().split()

    def kill(self) -> None:
        with self.process:
            self.process.kill()


@unittest.skipUnless(RELEASES, "KAFKA_RELEASES is not set")
class Releases(unittest.TestCase):
    def start_cluster(self, binary: str | None = None) -> Cluster:
        cluster = self.enterContext(Cluster())
        for name in "abc":
            cluster.start(name, binary=binary)
        return cluster

    def connect(self, cluster: Cluster) -> list[Client]:
        clients = []
        for release in RELEASES:
            for is_wrapped in (False, True) if release in WRAPPED else (False,):
                clients.append(Client(cluster, release, is_wrapped))
                self.addCleanup(clients[-1].kill)
        self.exchange(clients, "the start")
        return clients

    def exchange(self, clients: list[Client], after: str) -> None:
        """Asserts that each client writes another record, and has then read all of its records once."""
        start = time.monotonic()
        for client in clients:
            client.send()
        for client in clients:
            self.assertEqual(client.receive(after), client.sent, f"client {client.name} after {after}")
        print(f"{after}: {len(clients)} clients took {time.monotonic() - start:.1f} s", flush=True)

    def change_leader(self, cluster: Cluster, clients: list[Client], kill: bool = False) -> None:
        cluster.stop(leader := cluster.leader(), kill=kill)
        self.exchange(clients, "a killed leader" if kill else "a stopped leader")
        cluster.start(leader)

    def roll(self, cluster: Cluster, clients: list[Client], binary: str | None = None) -> None:
        """Restarts every node. The leader is first, so that nodes of both releases report a new leader."""
        leader = cluster.leader()
        for name in sorted(cluster.nodes, key=lambda name: name != leader):
            cluster.stop(name)
            self.exchange(clients, f"stopping node {name}")
            cluster.start(name, binary=binary)

    def released_binary(self, version: str) -> str:
        path = os.environ.get("RELEASE_" + version.replace(".", "_"), "")
        if not os.path.exists(path):
            self.skipTest(f"requires release {version}: run `cargo xtask releases`")
        return path

    def destroy_all_but_a_follower(self, cluster: Cluster) -> tuple[str, list[str]]:
        """Stops all nodes, and returns the survivor and the others."""
        leader = cluster.leader()
        survivor, *others = sorted(cluster.nodes, key=lambda name: name == leader)
        cluster.stop(survivor)
        for name in others:
            cluster.stop(name, kill=True)
            del cluster.nodes[name]
        return survivor, others

    def test_clients_follow_leader_changes(self) -> None:
        cluster = self.start_cluster()
        clients = self.connect(cluster)
        self.change_leader(cluster, clients)
        self.change_leader(cluster, clients, kill=True)

    def test_upgrade_keeps_the_meaning_of_acls(self) -> None:
        cluster = self.enterContext(Cluster())
        cluster.start("a", binary=self.released_binary("0.3.0"))
        cluster.run("access", "begin", "--data", "a", "--write", "admin")
        cluster.token_file = cluster.directory / "admin"
        cluster.run("access", "require")
        config = {"bootstrap.servers": cluster.addresses(), "security.protocol": "SASL_PLAINTEXT", "log_level": 0}
        config |= {"sasl.mechanism": "PLAIN", "sasl.username": "admin"}
        admin = AdminClient(config | {"sasl.password": cluster.token_file.read_text().strip()})
        acl = AclBinding("topic", "t", "prefixed", "User:app", "*", "read", "allow")
        admin.create_acls([acl])[acl].result(60)
        actions = ["see", "follow t1", "follow u", "produce t1", "manage t1", "create t1", "consume t1 g", "administer"]

        def allowed() -> list[str]:
            return [it for it in actions if cluster.attempt("role", "check", "app", *it.split()).returncode == 0]

        self.assertEqual(allowed(), actions[:2])
        cluster.stop("a")
        cluster.start("a")
        until("the next level", lambda: cluster.attempt("level", "raise").returncode == 0)
        self.assertEqual(allowed(), actions[:2])

    def test_clients_follow_a_recovery(self) -> None:
        cluster = self.start_cluster()
        clients = self.connect(cluster)
        survivor, others = self.destroy_all_but_a_follower(cluster)
        (cluster.directory / "state").write_text(cluster.run("recover", "collect", "--data", survivor))
        plan = cluster.run("recover", "plan", "state", *(f"--destroyed={name}" for name in others))
        (cluster.directory / "plan").write_text(plan)
        cluster.run("recover", "apply", "plan", "--data", survivor)
        cluster.start(survivor)
        self.exchange(clients, "a recovery")

    def test_clients_follow_a_restore(self) -> None:
        cluster = self.start_cluster()
        # The restored cluster then has a lower term, and a leader with another id.
        self.change_leader(cluster, [])
        clients = self.connect(cluster)
        cluster.run("backup", "--to", "backup")
        name, _ = self.destroy_all_but_a_follower(cluster)
        shutil.rmtree(cluster.directory / name)
        cluster.run("restore", "--from", "backup", "--data", name)
        cluster.start(name)
        self.exchange(clients, "a restore")

    def test_clients_follow_cutover_and_revert(self) -> None:
        blue, green = self.start_cluster(), self.enterContext(Cluster())
        green.start("a")
        # Green then has a lower term, and a leader with another id.
        self.change_leader(blue, [])
        clients, source = self.connect(blue), ("--from", blue.addresses("http"))
        green.run("migrate", "start", *source, "--topics", "--follow")
        for step in (("switch", *source), ("revert",), ("switch", *source)):
            green.run("migrate", *step)
            self.exchange(clients, f"a {step[0]}")

    def test_upgrade_and_rollback_with_0_4_0(self) -> None:
        cluster = self.start_cluster(old := self.released_binary("0.4.0"))
        clients = self.connect(cluster)
        self.roll(cluster, clients)
        self.roll(cluster, clients, old)

    def test_upgrade_and_rollback_with_0_3_0(self) -> None:
        cluster = self.start_cluster(old := self.released_binary("0.3.0"))
        clients = self.connect(cluster)
        # Strict clients cannot follow a leader that a node of 0.3.0 reports.
        tolerant = [client for client in clients if not client.is_strict]
        self.roll(cluster, tolerant)
        # A strict client that hides its release and has seen the constant epoch needs a restart.
        rescued = [client for client in clients if client.is_strict and not client.is_wrapped]
        self.change_leader(cluster, tolerant + rescued)
        self.roll(cluster, tolerant, old)

    def test_upgrade_and_rollback_with_0_2_0(self) -> None:
        cluster = self.start_cluster(old := self.released_binary("0.2.0"))
        # A consumer of 2.1 to 2.3 that has seen an epoch ignores nodes of 0.2.0.
        clients = [client for client in self.connect(cluster) if not client.name.startswith(("2.1.", "2.3."))]
        self.roll(cluster, clients)
        self.roll(cluster, clients, old)
