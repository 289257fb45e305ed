"""Makes the reads of one block, or of a whole device, fail."""

import os
import re
import unittest
from pathlib import Path

from model import Model
from node import LEVEL_3_BINARY, Node, Rejected, Workspace
from test_kills import form_cluster


class Device(unittest.TestCase):
    def setUp(self):
        self.workspace = self.enterContext(Workspace())
        self.node, self.model = Node(self.workspace, "a"), Model()
        self.bad_file, self.bad_device = (self.workspace.directory / name for name in ("bad-file", "bad-device"))
        self.variables = {
            "LD_PRELOAD": self.workspace.compile("bad_block.c"),
            "BAD_FILE": str(self.bad_file),
            "BAD_DEVICE": str(self.bad_device),
        }
        form_cluster([self.node])
        self.model.put_blobs(self.node, "large")
        self.node.snapshot()

    def start(self):
        self.node.start(variables=self.variables)
        self.node.await_scrub()

    def findings(self):
        return {finding["code"] for finding in self.node.call("GET", "/v1/health")["findings"]}

    def test_scrub_reads_the_device(self):
        def fetched():
            return int(re.search(r"read_bytes: (\d+)", Path(f"/proc/{self.node.process.pid}/io").read_text())[1])

        # A file system in memory has no device.
        if os.major(self.node.data.stat().st_dev) == 0:
            self.skipTest("TMPDIR is not on a block device")
        self.node.verify()
        before = fetched()
        self.node.verify()
        self.assertGreater(fetched() - before, 4 << 20)

    def test_lost_block_is_repaired(self):
        self.start()
        os.link(max(self.node.files("state/tree/*/*"), key=lambda path: path.stat().st_size), self.bad_file)
        self.node.start(variables=self.variables)
        self.node.until("the repair", lambda: self.bad_file.stat().st_nlink == 1)
        self.model.check(self.node)
        self.assertIn("unreadable (EIO)", self.node.log.read_text())

    def test_lost_block_below_level_4_is_repaired(self):
        node, model = Node(self.workspace, "old"), Model()
        node.start(command=[LEVEL_3_BINARY])
        node.until("level 3", lambda: node.status()["level"] == 3)
        model.churn(node)
        node.snapshot()
        node.kill()
        # The engine reads the end of each table when it opens, before any scrub.
        os.link(min(node.files("state/keyspaces/*/tables/*"), key=lambda path: path.stat().st_size), self.bad_file)
        node.start(variables=self.variables)
        model.check(node)
        self.assertIn("unreadable (EIO)", node.log.read_text())

    def test_outage_is_a_finding_and_not_damage(self):
        self.start()
        self.bad_device.touch()
        for _ in range(3):
            self.assertRaises(Rejected, self.node.request, "POST", "/v1/verify")
        self.assertIn("task_failing", self.findings())
        self.bad_device.unlink()
        self.node.call("POST", "/v1/verify")
        self.assertNotRegex(self.node.log.read_text(), r"rebuild_started|unreadable \(EIO\)")
        self.assertNotIn("task_failing", self.findings())
