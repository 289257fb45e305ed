"""Repairs and snapshots of a member whose disk is a small tmpfs."""

import shutil
import signal
import unittest
from contextlib import suppress
from pathlib import Path

from backup_case import flip
from harness import BINARY
from model import Model
from node import LEVEL_4_BINARY, Node, Rejected, Workspace
from test_full_disk import MOUNT
from test_kills import PURGE_EAGERLY

RESERVE = 32 << 20


class RepairSpace(unittest.TestCase):
    def setUp(self):
        self.workspace = self.enterContext(Workspace())
        self.leader, self.other, self.model = Node(self.workspace, "a"), Node(self.workspace, "b"), Model()
        self.node = Node(self.workspace, "c", f"--disk-reserve-bytes={RESERVE}")

    def form(self, binary):
        self.leader.start(*PURGE_EAGERLY, command=[binary])
        self.leader.await_conversion()
        self.other.start(f"--join={self.leader.peer}", *PURGE_EAGERLY, command=[binary])
        self.other.await_conversion()

    def join(self, batches=8, others=BINARY, flags=PURGE_EAGERLY, **variables):
        self.form(others)
        self.node.data.mkdir()
        command = ["unshare", "--map-root-user", "--mount", "sh", "-c", MOUNT.format(192), self.node.data, BINARY]
        self.node.start(f"--join={self.leader.peer}", *flags, command=command, variables=variables)
        self.node.until("the join", lambda: sum(member["voter"] for member in self.node.status()["members"]) == 3)
        self.disk = Path(f"/proc/{self.node.process.pid}/root{self.node.data}")
        for batch in range(batches):
            self.model.put_blobs(self.leader, f"large-{batch}")
        self.model.check(self.node)
        self.node.snapshot()

    def leave_free(self, size):
        (self.disk / "ballast").write_bytes(bytes(max(0, shutil.disk_usage(self.disk).free - size)))

    def destroy_state(self):
        self.node.until("the purge", lambda: self.node.metric("log_first_index") > 1)
        self.leave_free(RESERVE + (8 << 20))
        # Without its metadata, a file cannot be repaired on its own.
        for path in self.disk.glob("state*/tree/*/*"):
            path.write_bytes(bytes(path.stat().st_size))
        self.node.until("the damage", lambda: self.request_verify() or "data_damaged" in self.node.log.read_text())

    def test_state_is_kept_if_the_sender_is_0_4_0(self):
        self.join(batches=16, others=LEVEL_4_BINARY)
        self.destroy_state()
        self.node.until("the refusal", lambda: "cannot verify its own device" in self.node.log.read_text())
        self.assertTrue(list(self.disk.glob("state*/tree/*/*")))

    def test_snapshot_replaces_a_state_that_it_does_not_fit_beside(self):
        self.join(batches=16)
        self.destroy_state()
        self.node.until("the repair", lambda: "to make space" in self.node.log.read_text(), interval=0.1)
        self.model.check(self.node)

    def test_lagging_member_catches_up_in_little_space(self):
        self.join(batches=16)
        self.node.until("the purge", lambda: self.node.metric("log_first_index") > 1)
        # A kill would discard the tmpfs.
        self.node.process.send_signal(signal.SIGSTOP)
        self.leave_free(RESERVE + (8 << 20))
        for batch in range(2):
            self.model.put_blobs(self.leader, f"missed-{batch}")
        end = self.leader.status()["last"]
        for node in (self.leader, self.other):
            node.until("the purge", lambda n=node: self.model.churn(self.leader) or n.metric("log_first_index") > end)
        self.node.process.send_signal(signal.SIGCONT)
        self.node.until("the installation", lambda: "installed a snapshot" in self.node.log.read_text(), interval=0.1)
        self.assertIn("to make space", self.node.log.read_text())
        # The space may not suffice for a second log.
        self.assertNotIn("set aside", self.node.log.read_text())
        self.model.check(self.node)
        (self.disk / "ballast").unlink()
        self.node.until("the free space", lambda: self.node.metric("disk_free_bytes") > 2 * RESERVE)
        # The member is then part of every quorum.
        self.other.kill()
        self.model.churn(self.leader)
        self.model.check(self.node)
        self.node.call("POST", "/v1/verify")

    def test_large_row_is_repaired_in_little_space(self):
        # An automatic snapshot could split a batch, which would then be too small for a blob file.
        self.join(batches=1, flags=("--snapshot-log-bytes=6MiB", "--log-keep-entries=0", "--replay-keep-bytes=0"))
        for batch in range(1, 8):
            self.model.put_blobs(self.leader, f"large-{batch}")
            self.model.check(self.node)
            self.node.snapshot()
        self.node.until("the purge", lambda: self.node.metric("log_first_index") > 1)
        self.leave_free(RESERVE + (8 << 20))
        flip(min(self.disk.glob("state*/tree/blobs/*"), key=lambda path: path.stat().st_size))
        self.node.until("the damage", lambda: self.request_verify() or "data_damaged" in self.node.log.read_text())
        self.model.check(self.node)
        self.assertIn("repaired the damaged files", self.node.log.read_text())

    def test_snapshot_without_links_respects_the_reserve(self):
        self.join(LD_PRELOAD=self.workspace.compile("no_links.c"))
        self.leave_free(RESERVE + (8 << 20))
        self.model.churn(self.leader)
        self.node.until("the refusal", lambda: "without hard links" in self.request_snapshot(), interval=0.5)
        self.assertGreater(shutil.disk_usage(self.disk).free, RESERVE // 2)

    def request_verify(self):
        with suppress(Rejected):
            self.node.request("POST", "/v1/verify")

    def request_snapshot(self):
        try:
            return self.node.request("POST", "/v1/snapshots").decode()
        except Rejected as error:
            return str(error)
