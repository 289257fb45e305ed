"""Damages the files of a running node."""

import shutil
import unittest

from backup_case import BackupCase, flip
from model import Model
from node import Node, Workspace
from test_kills import PURGE_EAGERLY, form_cluster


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


class Join(BackupCase):
    def test_damaged_segment_does_not_block_a_join(self):
        model, other = Model(), self.add_node("b")
        form_cluster([self.node, other], *PURGE_EAGERLY)
        self.create_topic()
        self.produce(400)
        self.node.snapshot()
        self.node.until("the purge", lambda: model.churn(self.node) or self.node.metric("log_first_index") > 1)
        flip(min(self.node.files("streams/*-t.0/*.segment")))
        self.new.start(f"--join={other.peer}")
        self.new.until("the join", lambda: self.new.request("GET", "/readyz"))
        self.check_records(self.new, 0, self.count)
