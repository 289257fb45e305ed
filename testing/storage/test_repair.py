"""Damages the files of a cluster's only voter."""

import shutil
import unittest

from backup_case import flip
from model import Model
from node import Node, Workspace
from test_kills import form_cluster


class Repair(unittest.TestCase):
    def setUp(self):
        self.workspace = self.enterContext(Workspace())
        self.node, self.model = Node(self.workspace, "a"), Model()
        form_cluster([self.node])
        self.model.churn(self.node)
        self.node.snapshot()

    def test_verify_reports_replaced_snapshot(self):
        flip(max(self.node.data.glob("snapshots/files-*/tables/*"), key=lambda path: path.stat().st_size))
        self.assertTrue(self.node.call("POST", "/v1/verify").get("repairs"))
        self.assertNotIn("repairs", self.node.call("POST", "/v1/verify"))
        self.model.check(self.node)

    def test_deleted_copy_is_replaced(self):
        for directory in list(self.node.data.glob("snapshots/files-*")):
            shutil.rmtree(directory)
        self.node.until("a new copy", lambda: self.node.metric("snapshots_made_total") > 1)
        self.assertNotIn("repairs", self.node.call("POST", "/v1/verify"))
