"""The set-up that the tests of restores, scrubs and recoveries share."""

import json
import subprocess
import unittest
from pathlib import Path
from typing import Any

from clock import Clock
from harness import BINARY
from harness.cluster import TIMEOUT_SECONDS
from harness.ports import reserved_address
from node import Node, Workspace

TIERED = ("--config=remote.storage.enable=true", "--config=local.retention.bytes=1")


def flip(path: Path, at: int | None = None) -> None:
    content = bytearray(path.read_bytes())
    content[len(content) // 2 if at is None else at] ^= 1
    path.write_bytes(content)


class BackupCase(unittest.TestCase):
    """A node with a backup and tiered storage in directories. Each record of its topic `t` contains its offset."""

    def setUp(self) -> None:
        self.workspace = self.enterContext(Workspace())
        self.backup, self.tier = (self.workspace.directory / name for name in ("backup", "tier"))
        self.backup_url, self.tier_url = self.backup.as_uri(), self.tier.as_uri()
        self.clock, self.count = Clock(self.workspace), 0
        self.kafka: dict[Node, str] = {}
        self.node, self.new = self.add_node("a"), self.add_node("new")

    def add_node(self, name: str, *flags: str) -> Node:
        address = self.workspace.enter_context(reserved_address())
        node = Node(self.workspace, name, f"--kafka={address}", *flags)
        self.kafka[node] = address
        return node

    def start(self, *flags: str, node: Node | None = None) -> None:
        node = node or self.node
        buckets = f"--backup-url={self.backup_url}", f"--tiering-url={self.tier_url}"
        node.start(*buckets, *flags, variables=self.clock.variables)
        node.call("GET", "/readyz")

    def cli(self, *arguments: str, code: int = 0) -> subprocess.CompletedProcess[str]:
        environment = {**self.workspace.environment, "SEACHANGE_TIERING_URL": self.tier_url}
        command = [BINARY, *arguments]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
        self.assertEqual(done.returncode, code, done)
        return done

    def admin(self, *arguments: str, code: int = 0) -> None:
        self.cli(*arguments, f"--at={self.node.http}", code=code)

    def create_topic(self, *flags: str) -> None:
        self.admin("settings", "set", "stream-segment-bytes", "64KiB")
        self.admin("topic", "create", "t", "--partitions=1", "--config=retention.ms=-1", *flags)

    def produce(self, count: int) -> None:
        lines = "".join(f"{offset:01000}\n" for offset in range(self.count, self.count + count))
        options = ["-X", "batch.num.messages=20", "-X", "enable.idempotence=true"]
        command = ["kcat", "-P", "-b", self.kafka[self.node], "-t", "t", *options]
        subprocess.run(command, input=lines, text=True, check=True, timeout=TIMEOUT_SECONDS)
        self.count += count

    def await_backup(self) -> int:
        index = int(self.node.status()["applied"])
        self.node.until("the upload of the log", lambda: self.node.metric("backup_index") >= index)
        return index

    def await_eviction(self) -> None:
        self.node.until("the eviction", lambda: len(self.node.files("streams/*-t.0/*.segment")) == 1)

    def next_snapshot(self, hours: int = 25) -> None:
        """Advances the clock, and waits for the periodic snapshot."""
        self.await_backup()
        before = self.objects("snapshots/*.done")
        self.clock.advance(hours * 60)
        self.produce(1)
        self.node.until("the snapshot", lambda: self.objects("snapshots/*.done")[-1:] != before[-1:])
        self.await_backup()

    def objects(self, pattern: str) -> list[Path]:
        return sorted(self.backup.glob(f"*/*/{pattern}"))

    def offloaded(self) -> list[Path]:
        return sorted(self.tier.glob("tiered/*/*-t.0/*"))

    def findings(self) -> set[str]:
        return {finding["code"] for finding in self.node.call("GET", "/v1/health")["findings"]}

    def await_finding(self, code: str) -> None:
        self.node.until(code, lambda: code in self.findings(), interval=0.2)

    def restore(self, *flags: str, code: int = 0) -> Any:
        """Returns the JSON result, or the messages of a failure."""
        done = self.cli("restore", "--json", f"--from={self.backup_url}", f"--data={self.new.data}", *flags, code=code)
        return done.stdout + done.stderr if code else json.loads(done.stdout)

    def verify(self, code: int = 0) -> str:
        return self.cli("backup", "verify", f"--from={self.backup_url}", code=code).stdout

    def check_records(self, node: Node, first: int, end: int) -> None:
        while first < end:
            records = node.call("GET", f"/v1/topics/t/partitions/0/records?from={first}&limit={min(end - first, 100)}")
            values = [int(record["value"]["text"]) for record in records["records"]]
            self.assertEqual(values, list(range(first, first + max(len(values), 1))))
            first += len(values)

    def check_restore(self, *flags: str) -> None:
        self.restore(*flags)
        self.start(node=self.new)
        self.check_records(self.new, 0, self.count)
        self.new.verify()
