"""Fills a small tmpfs, which exists only in the node's private mount namespace."""

import sys
import unittest

from harness import BINARY
from model import Model
from node import Node, Rejected, Workspace

MOUNT = 'mount -t tmpfs -o size=128m,mode=700 tmpfs "$0" && exec "$@"'
BATCH_BYTES = 256 << 10
# A request that uses the reserve must not exceed 64 KiB.
DELETIONS_MAX = 500


class FullDisk(unittest.TestCase):
    def setUp(self):
        self.node = Node(self.enterContext(Workspace()), "a", "--disk-reserve-bytes=32MiB")
        self.node.data.mkdir()
        self.node.start(command=["unshare", "--map-root-user", "--mount", "sh", "-c", MOUNT, self.node.data, BINARY])
        self.node.until("level 4", lambda: self.node.status()["level"] >= 4)
        self.model, self.batches = Model(), 0

    def insert(self, size):
        """Writes a batch of new documents. Returns false if the disk is full."""
        self.batches += 1
        try:
            self.model.put(self.node, (f"{self.batches:05}-{row}" for row in range(BATCH_BYTES // size)), size)
        except Rejected as error:
            if error.code != "disk_full":
                raise
            return False
        return True

    def fill(self, size):
        """Writes until the rejections persist. The first ones can end when the node purges its log."""
        rejections = 0

        def is_full():
            nonlocal rejections
            while self.insert(size):
                rejections = 0
            rejections += 1
            return rejections == 10

        self.node.until("a full disk", is_full, interval=0.5)

    def check(self, size):
        self.fill(size)
        keys = list(self.model.rows)
        print(f"full with {len(keys)} documents", end=" ", file=sys.stderr)
        self.assertGreater(len(keys) * size, 8 << 20)
        # Every file retains half of its rows, so only a compaction can free space.
        for start in range(0, len(keys), 2 * DELETIONS_MAX):
            self.model.delete(self.node, keys[start : start + 2 * DELETIONS_MAX : 2])
        while len(self.model.rows) < len(keys) * 5 // 8:
            self.node.until("writes to resume", lambda: self.insert(size), interval=0.5)
        self.model.check(self.node)
        self.node.verify()

    def test_deleting_small_documents_resumes_writes(self):
        self.check(256)

    def test_deleting_large_documents_resumes_writes(self):
        self.check(4096)
