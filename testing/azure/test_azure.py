"""Tests backups, tiered storage and restores against Azurite, with each kind of shared credentials."""

import re
import subprocess
import unittest

import azurite
from clock import Clock
from harness.cluster import TIMEOUT_SECONDS
from harness.ports import reserved_address
from model import Model
from node import Node, Workspace

PART_BYTES = 8 << 20


class AzureCase(unittest.TestCase):
    def credentials(self, permissions: str) -> str:
        """Returns the contents of a credentials file."""
        raise NotImplementedError

    def setUp(self) -> None:
        self.workspace = self.enterContext(Workspace())
        self.server = self.workspace.enter_context(azurite.serve(self.workspace.directory))
        self.kafka = self.workspace.enter_context(reserved_address())
        self.node, self.model, self.clock = self.new_node("old"), Model(), Clock(self.workspace)
        self.writer, self.reader, self.key = (self.workspace.directory / name for name in ("writer", "reader", "key"))
        self.writer.write_text(self.credentials("rwdl"))
        self.reader.write_text(self.credentials("rl"))
        self.source = [f"--from={self.server.url('backup')}", f"--backup-credentials-file={self.reader}"]

    def new_node(self, name: str) -> Node:
        return Node(self.workspace, name, f"--kafka={self.kafka}")

    def bucket(self, use: str, prefix: str) -> list[str]:
        return [f"--{use}-url={self.server.url(prefix)}", f"--{use}-credentials-file={self.writer}"]

    def start(self, *flags: str) -> None:
        self.node.start(*flags, variables=self.clock.variables)
        self.node.until("the level of tiered storage", lambda: self.node.status()["level"] >= 3)
        self.model.churn(self.node)

    def cli(self, *arguments: str) -> None:
        self.workspace.run(*arguments, f"--at={self.node.http}")

    def kcat(self, *flags: str, stdin: str = "") -> str:
        command = ["kcat", "-b", self.kafka, "-t", "clicks", *flags]
        return subprocess.check_output(command, input=stdin, text=True, timeout=TIMEOUT_SECONDS)

    def produce(self, size: int, *topic_flags: str) -> list[str]:
        """Creates a topic with about `size` bytes of records, and returns them."""
        self.cli("topic", "create", "clicks", "--partitions=1", *topic_flags)
        records = [self.model.value(10_000) for _ in range(size // 10_000)]
        self.kcat("-P", "-Xenable.idempotence=true", "-Xbatch.num.messages=4", stdin="\n".join(records) + "\n")
        return records

    def offload(self) -> list[str]:
        """Creates a topic, and waits until only the bucket has most of its records."""
        self.cli("settings", "set", "stream-segment-bytes", "64KiB")
        records = self.produce(500_000, "--config=remote.storage.enable=true", "--config=local.retention.bytes=1")
        metric = self.node.metric
        self.node.until("the uploads", lambda: metric("tiering_offloaded_bytes") > 350_000)
        self.node.until("the eviction", lambda: metric("tiering_local_bytes") < 150_000)
        return records

    def check(self, node: Node, records: list[str]) -> None:
        self.model.check(node)
        self.assertTrue(self.kcat("-C", "-q", "-e", "-obeginning").split() == records, "the records differ")

    def await_backup(self) -> None:
        index = self.node.status()["applied"]
        self.node.until("the backup", lambda: self.node.metric("backup_index") >= index)

    def expire_offloaded(self) -> set[str]:
        """Makes some objects due for deletion, and returns their names."""
        self.start(*self.bucket("tiering", "old"), "--tiering-delete-after-hours=1")
        self.offload()
        objects = {name for name, size in self.server.sizes("old/").items() if size > 10_000}
        # A node must tolerate an object that an interrupted round has already deleted.
        self.server.request("DELETE", f"/{objects.pop()}")
        self.assertTrue(objects)
        self.cli("topic", "delete", "clicks")
        metric = self.node.metric
        self.node.until("retirement", lambda: metric("tiering_retired_bytes") and not metric("tiering_offloaded_bytes"))
        self.clock.advance(61)
        return objects


class AccountKey(AzureCase):
    def credentials(self, permissions: str) -> str:
        return f"AZURE_STORAGE_KEY={self.server.key}"

    def test_multipart_backup_is_restored(self) -> None:
        # The records precede the backup, so that its first snapshot has a large segment.
        self.start()
        records = self.produce(PART_BYTES * 5 // 4)
        self.node.snapshot()
        self.start(*self.bucket("backup", "backup"))
        self.await_backup()
        self.model.churn(self.node)
        self.await_backup()
        self.node.kill()
        large = [name for name, size in self.server.sizes("backup/").items() if size > PART_BYTES]
        self.assertEqual({self.server.parts(name) for name in large}, {2})

        self.workspace.run("backup", "verify", *self.source)
        restored = self.new_node("new")
        self.workspace.run("restore", *self.source, f"--data={restored.data}")
        restored.start()
        self.check(restored, records)

    def test_encrypted_offloaded_events_are_restored(self) -> None:
        self.workspace.run("backup", "key", f"--out={self.key}")
        keys = [f"--backup-key-file={self.key}", f"--tiering-key-file={self.key}"]
        self.start(*self.bucket("backup", "backup"), *self.bucket("tiering", "old"), *keys)
        records = self.offload()
        self.check(self.node, records)
        self.await_backup()
        self.node.kill()

        restored, new = self.new_node("new"), self.bucket("tiering", "new")
        old = [f"--source-tiering-url={self.server.url('old')}", f"--source-tiering-credentials-file={self.reader}"]
        self.workspace.run("restore", *self.source, *old, *new, *keys, f"--data={restored.data}")
        self.assertGreater(sum(self.server.sizes("new/").values()), 350_000)
        for name in self.server.sizes("old/"):
            self.server.request("DELETE", f"/{name}")
        restored.start(*new, keys[1])
        self.check(restored, records)

    def test_deletion_of_retired_objects(self) -> None:
        objects = self.expire_offloaded()
        self.node.until("the deletion", lambda: not self.node.metric("tiering_retired_bytes"))
        self.assertFalse(objects & self.server.sizes("old/").keys())


class ContainerSas(AccountKey):
    def credentials(self, permissions: str) -> str:
        return f"AZURE_STORAGE_SAS_TOKEN={self.server.container_sas(permissions)}"


class AccountSas(AccountKey):
    def credentials(self, permissions: str) -> str:
        return f"AZURE_STORAGE_SAS_TOKEN={self.server.account_sas(permissions)}"

    def test_deletion_of_retired_objects(self) -> None:
        # object_store deletes with Blob Batch. Azurite's OPERATION_ACCOUNT_SAS_PERMISSIONS has no entry for
        # Container_SubmitBatch, so its authenticator throws. Remove this override when either of them changes.
        objects = self.expire_offloaded()
        self.node.until("status 500", lambda: re.search(r'comp=batch.*" 500 ', self.server.log.read_text()))
        self.node.until("the warning", lambda: re.search(r"WARN.*delete.*\b500\b", self.node.log.read_text()))
        self.node.until("the health finding", lambda: self.node.metric("tiering_failing"))
        self.assertGreater(self.node.metric("tiering_retired_bytes"), 0)
        self.assertLessEqual(objects, self.server.sizes("old/").keys())
        signature = self.writer.read_text().split("sig=")[1]
        self.assertNotIn(signature, self.node.log.read_text())
