"""Fills a small tmpfs, which exists only in the node's private mount namespace."""

import json
import os
import shutil
import signal
import sys
import unittest
from contextlib import suppress
from functools import partial
from pathlib import Path

from backup_case import flip
from clock import Clock
from harness import BINARY
from harness.cluster import ROOT
from model import COLLECTION, Model
from node import LEVEL_3_BINARY, Node, Rejected, Workspace

MOUNT = 'mount -t tmpfs -o size={}m,nr_inodes=4096,mode=700 tmpfs "$0" && exec "$@"'
# Runs the first binary until a line arrives on standard input, and then the second.
UPGRADE = 'new=$1; shift; head -n 1 | "$0" "$@"; exec "$new" "$@"'
BATCH_BYTES = 256 << 10
UNMEASURED_BYTES_MAX = 2 << 20
# A request that uses the reserve must not exceed 64 KiB.
DELETIONS_MAX = 400
# The deletion of a row with such a key writes almost as much as the row.
LONG_SUFFIX = "p" * 80


class FullDisk(unittest.TestCase):
    def setUp(self):
        self.workspace = self.enterContext(Workspace())
        self.node, self.clock = Node(self.workspace, "a", "--disk-reserve-bytes=32MiB"), Clock(self.workspace)
        self.node.data.mkdir()
        self.start(4, BINARY)
        self.model, self.batches, self.suffix = Model(), 0, ""

    def start(self, level, *program, mib=128):
        """Starts the node on an empty disk."""
        command = ["unshare", "--map-root-user", "--mount", "sh", "-c", MOUNT.format(mib), self.node.data, *program]
        self.node.start(command=command, variables=self.clock.variables)
        self.node.until(f"level {level}", lambda: self.node.status()["level"] >= level)
        self.disk = Path(f"/proc/{self.node.process.pid}/root{self.node.data}")

    def add_ballast(self, mib):
        with open(self.disk / "ballast", "ab") as ballast:
            ballast.write(bytes(max(0, shutil.disk_usage(self.disk).free - (mib << 20))))

    def leave_free(self, mib):
        self.add_ballast(mib)
        self.node.until("the shortage", lambda: self.node.metric("disk_free_bytes") <= mib << 20)

    def insert(self, size):
        """Writes a batch of new documents. Returns false if the disk is full."""
        self.batches += 1
        rows = range(min(BATCH_BYTES // size, 2000))
        return self.put((f"{self.batches:05}-{row}{self.suffix}" for row in rows), size)

    def put(self, keys, size):
        try:
            self.model.put(self.node, keys, size)
        except Rejected as error:
            if error.code != "disk_full":
                raise
            return False
        return True

    def await_measurement(self):
        """Waits until the node has measured the space that is free now."""

        def is_measured():
            return self.node.metric("disk_free_bytes") < shutil.disk_usage(self.disk).free + UNMEASURED_BYTES_MAX

        self.node.until("the measurement", is_measured)

    def fill(self, size, is_paced=False):
        """Writes until the rejections persist. The first ones can end when the node purges its log.

        Without pacing, a fast machine writes many megabytes between two measurements of the free space.
        """
        rejections = 0

        def is_full():
            nonlocal rejections
            while self.insert(size):
                rejections = 0
                if is_paced:
                    self.await_measurement()
            rejections += 1
            return rejections == 10

        self.node.until("a full disk", is_full, interval=0.5)

    def delete_half(self):
        """Every file retains half of its rows, so only a compaction can free space."""
        keys = list(self.model.rows)
        for start in range(0, len(keys), 2 * DELETIONS_MAX):
            # Updating the large model for each request would let the compaction outrun the deletions.
            Model().delete(self.node, keys[start : start + 2 * DELETIONS_MAX : 2])
        self.model.rows = {key: self.model.rows[key] for key in keys[1::2]}

    def check(self, size):
        self.fill(size)
        keys = list(self.model.rows)
        print(f"full with {len(keys)} documents", end=" ", file=sys.stderr)
        self.assertGreater(len(keys) * size, 8 << 20)
        self.delete_half()
        while len(self.model.rows) < len(keys) * 5 // 8:
            self.node.until("writes to resume", lambda: self.insert(size), interval=0.5)
        self.model.check(self.node)
        self.node.verify()

    def test_deleting_small_documents_resumes_writes(self):
        self.check(256)

    def test_deleting_large_documents_resumes_writes(self):
        self.check(4096)

    def test_writes_resume_on_tiny_disk(self):
        self.start(4, BINARY, mib=88)
        self.check(4096)

    def test_overwrites_never_keep_disk_full(self):
        # The rows exceed the space in which a compaction relocates them, and no file becomes entirely stale.
        self.start(4, BINARY, mib=1100)
        keys = [str(number) for number in range(4800)]
        keys += keys[::2]
        for start in range(0, len(keys), 8):
            self.node.until("disk space", partial(self.put, keys[start : start + 8], 64 << 10), interval=0.5)
        self.node.verify()
        self.assertNotIn("no space for a copy", self.node.log.read_text())

    def test_copy_yields_to_compaction(self):
        # The compaction fits only without the copy, and the disk then has more space than the compaction needs.
        self.start(4, BINARY, mib=1100)
        keys = [str(number) for number in range(3200)]
        for start in range(0, len(keys), 8):
            self.node.until("disk space", partial(self.put, keys[start : start + 8], 64 << 10))
        self.node.snapshot()
        self.add_ballast(100)
        self.node.until("the purge", lambda: len(list(self.disk.glob("log/*.log"))) <= 3)
        self.add_ballast(20)
        for start in range(0, len(keys), 40):
            self.model.delete(self.node, keys[start : start + 40 : 4])
        self.node.until("the compaction", lambda: self.node.metric("state_stored_bytes") < 175 << 20, interval=0.5)
        self.node.verify()

    def overfill(self):
        """Fills the disk beyond the point at which ordinary timers stop."""
        self.fill(4096, is_paced=True)
        (self.disk / "ballast").write_bytes(bytes(12 << 20))
        metric = self.node.metric
        self.node.until("the shortage", lambda: metric("disk_reserved_bytes") - metric("disk_free_bytes") > 8 << 20)

    def await_writes(self):
        self.node.until("writes to resume", lambda: self.insert(4096), interval=0.5)
        self.node.verify()

    def test_dropping_collection_resumes_writes(self):
        self.overfill()
        with self.assertRaises(Rejected) as rejected:
            self.node.call("PUT", "/v1/collections/new", {})
        self.assertEqual(rejected.exception.code, "disk_full")
        self.node.call("DELETE", f"{COLLECTION}?for_good=true")
        self.model = Model()
        self.await_writes()
        self.model.check(self.node)

    def test_expiry_resumes_writes(self):
        self.node.call("PUT", COLLECTION, {"expire_after_ms": 3_600_000})
        self.overfill()
        self.clock.advance(61)
        self.await_writes()

    def test_application_deletions_resume_writes(self):
        self.workspace.run("app", "install", str(ROOT / "apps/resources-1"), f"--at={self.node.http}")
        commands, ids = "/v1/apps/resources/commands", [str(number) for number in range(250)]
        for key in ids:
            self.node.call("POST", f"{commands}/import", [{"id": key, "kind": self.model.value(64 << 10)}])
        self.overfill()
        with self.assertRaises(Rejected) as rejected:
            self.node.call("POST", f"{commands}/set", {"id": "0", "name": "a", "value": "b"})
        self.assertEqual(rejected.exception.code, "disk_full")
        self.node.call("POST", f"{commands}/remove", {"id": ids.pop()})
        batch = "".join(json.dumps({"command": "remove", "payload": {"id": key}}) + "\n" for key in ids)
        results = self.node.send("POST", commands, batch.encode(), "application/x-ndjson").splitlines()
        self.assertEqual([json.loads(line)["outcome"] for line in results], ["applied"] * len(ids))
        self.await_writes()
        self.model.check(self.node)

    def test_constant_size_command_is_rejected(self):
        self.workspace.run("app", "install", str(ROOT / "apps/queue-wat"), f"--at={self.node.http}")
        commands = "/v1/apps/queue/commands"
        self.node.call("POST", f"{commands}/add", "aaaa")
        self.overfill()
        # Each turn replaces the first row. The second one of a batch would find that row deleted.
        for keys in (["bbbb"], ["b", "c"]):
            batch = "".join(json.dumps({"command": "turn", "payload": key}) + "\n" for key in keys)
            with self.assertRaises(Rejected) as rejected:
                self.node.send("POST", commands, batch.encode(), "application/x-ndjson")
            self.assertEqual(rejected.exception.code, "disk_full")
        self.node.call("POST", f"{commands}/turn", "b")

    def upgrade(self):
        self.node.process.stdin.write(b"\n")
        self.node.process.stdin.flush()
        self.node.until("support for level 4", lambda: self.node.call("GET", "/v1/level").get("next"))

    def test_former_member_repairs_full_disk(self):
        self.start(4, BINARY, mib=400)
        others = [Node(self.workspace, name) for name in "bc"]
        for node in others:
            node.start(f"--join={self.node.peer}")
        self.node.until("the voters", lambda: sum(it["voter"] for it in self.node.status()["members"]) == 3)
        for _ in range(200):
            self.assertTrue(self.insert(64 << 10))
        self.node.snapshot()
        for node in others:
            self.workspace.run("members", "remove", node.name, "--allow-degraded", f"--at={self.node.http}")
        self.node.until("the copy", lambda: self.node.metric("snapshots_made_total") > 1)
        flip(max(self.disk.glob("state/tree/blobs/*"), key=lambda path: path.stat().st_size))
        self.add_ballast(30)
        with suppress(Rejected, ConnectionError):
            self.node.request("POST", "/v1/verify")
        self.node.until("the rebuild", lambda: "rebuild_started" in self.node.log.read_text())
        self.model.check(self.node)

    def test_lack_of_inodes_rejects_writes(self):
        self.assertTrue(self.insert(4096))
        # The node frees inodes when it deletes the files from before its conversion.
        self.node.until("the cleanup", lambda: not (self.disk / "state/keyspaces").exists())
        (self.disk / "files").mkdir()
        for number in range(os.statvfs(self.disk).f_favail - 16):
            (self.disk / f"files/{number}").touch()
        self.node.until("the shortage", lambda: "the disk is almost full" in self.node.log.read_text())
        self.assertFalse(self.insert(4096))
        shutil.rmtree(self.disk / "files")
        self.await_writes()

    def test_deletions_retain_second_copy(self):
        self.start(4, BINARY, mib=240)
        self.suffix = LONG_SUFFIX
        self.fill(4)
        self.delete_half()
        self.await_writes()
        self.model.check(self.node)
        self.assertNotIn("no space for a copy", self.node.log.read_text())

    def test_level_waits_for_disk_space(self):
        self.start(3, "sh", "-c", UPGRADE, LEVEL_3_BINARY, BINARY, mib=300)
        for _ in range(100):
            self.assertTrue(self.insert(1024))
        self.node.verify()
        self.upgrade()
        self.leave_free(48)
        dry_run = partial(self.node.call, "POST", "/v1/level/raise", {"dry_run": True})
        self.node.until("the warning", lambda: dry_run().get("warnings"))
        self.node.until("the wait", lambda: "not enabled automatically" in str(self.node.call("GET", "/v1/health")))
        (self.disk / "ballast").unlink()
        self.node.until("the end of the warning", lambda: not dry_run().get("warnings"))

    def test_disk_filled_by_release_recovers(self):
        self.start(3, "sh", "-c", UPGRADE, LEVEL_3_BINARY, BINARY, mib=144)
        # The release writes past its reserve by a varying amount, which could keep the next binary from starting.
        ballast = self.disk / "ballast"
        ballast.write_bytes(bytes(16 << 20))
        self.fill(1024, is_paced=True)
        ballast.unlink()
        self.add_ballast(30)
        self.upgrade()
        self.node.call("POST", "/v1/level/raise", {})
        self.node.until("the conversion", lambda: "state_live_bytes" in self.node.request("GET", "/metrics").decode())
        self.delete_half()
        self.await_writes()
        self.model.check(self.node)

    def test_full_node_raises_its_level(self):
        self.start(3, "sh", "-c", UPGRADE, LEVEL_3_BINARY, BINARY)
        for _ in range(32):
            self.assertTrue(self.insert(4096))
        self.node.verify()
        # The new binary frees 2 MiB when it deletes the old one's compiled module.
        self.leave_free(29)
        self.upgrade()
        self.node.until("the shortage", lambda: self.node.metric("disk_free_bytes") < 32 << 20)
        self.node.call("POST", "/v1/level/raise", {})
        # The remaining rows must fit twice, because the node has not copied them yet.
        while len(self.model.rows) > DELETIONS_MAX:
            self.model.delete(self.node, list(self.model.rows)[:DELETIONS_MAX])
        self.await_writes()
        self.model.check(self.node)

    def load_without_snapshot(self, size, free_mib=20):
        """Writes more rows than a snapshot or a compaction can copy after another file has filled the disk."""
        for _ in range(48):
            self.assertTrue(self.insert(size))
        self.node.verify()
        # A running node could notice the shortage while there is still space for a copy.
        self.node.process.send_signal(signal.SIGSTOP)
        self.add_ballast(free_mib)
        self.node.process.send_signal(signal.SIGCONT)
        self.leave_free(free_mib)

    def test_only_voter_retains_second_copy(self):
        self.load_without_snapshot(4096)
        self.node.until("the refusal", lambda: "the log is not purged" in self.node.log.read_text())
        self.assertEqual(self.node.metric("snapshots_made_total"), 0)
        self.node.until("the finding", lambda: "a second copy" in json.dumps(self.node.status()))

    def test_blocked_compaction_is_reported(self):
        # With more space, the node would give up its second copy for the compaction, and soon report that instead.
        self.load_without_snapshot(512, free_mib=12)
        keys = list(self.model.rows)
        for start in range(0, len(keys), 4 * DELETIONS_MAX):
            self.model.delete(self.node, keys[start : start + 4 * DELETIONS_MAX : 4])
        self.node.until("the finding", lambda: "no disk space for the compaction" in json.dumps(self.node.status()))
        self.assertEqual(self.node.metric("snapshots_made_total"), 0)
        (self.disk / "ballast").unlink()
        self.await_writes()
        self.model.check(self.node)
