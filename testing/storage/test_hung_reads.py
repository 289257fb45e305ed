"""Blocks the background reads of the state's files."""

import unittest
from concurrent.futures import ThreadPoolExecutor

from clock import Clock
from harness.cluster import ROOT
from model import Model
from node import Node, Workspace
from test_kills import PURGE_EAGERLY, form_cluster


class HungReads(unittest.TestCase):
    def setUp(self):
        self.workspace = self.enterContext(Workspace())
        self.node, self.flag = Node(self.workspace, "a"), self.workspace.directory / "hang"
        form_cluster([self.node], *PURGE_EAGERLY)

    def hanging(self, thread):
        library = self.workspace.compile("hung_reads.c")
        return {"LD_PRELOAD": library, "HANG_THREAD": thread, "HANG_WHILE": str(self.flag)}

    def voters(self):
        return {member["name"] for member in self.node.status()["members"] if member["voter"]}

    def findings(self):
        return {finding["code"] for finding in self.node.call("GET", "/v1/health")["findings"]}

    def test_hung_deferred_read_is_reported(self):
        self.workspace.run("app", "install", str(ROOT / "apps/resources-1"), f"--at={self.node.http}")
        # The rows span several blocks, because a file's last block stays in memory.
        rows = [{"id": str(number), "kind": "b" * 500} for number in range(20)]
        blind_write = ("POST", "/v1/apps/resources/commands/import", rows)
        self.node.call(*blind_write)
        self.node.verify()
        self.node.start(variables=self.hanging("digest"))
        self.node.await_scrub()
        self.flag.touch()
        self.node.call(*blind_write)
        self.node.until("the blocked read", self.flag.read_text)
        self.node.until("the finding", lambda: "evidence_missing" in self.findings(), interval=0.5)
        self.flag.unlink()
        self.node.until("the recovery", lambda: "evidence_missing" not in self.findings(), interval=0.5)
        self.node.verify()

    def test_hung_scrub_is_reported(self):
        Model().churn(self.node)
        self.node.verify()
        clock, variables = Clock(self.workspace), self.hanging("snapshot")
        preloaded = f"{variables['LD_PRELOAD']} {clock.variables['LD_PRELOAD']}"
        self.node.start(variables={**variables, **clock.variables, "LD_PRELOAD": preloaded})
        self.node.await_scrub()
        self.flag.touch()
        clock.advance(61)
        self.node.until("the blocked scrub", self.flag.read_text)
        clock.advance(5)
        self.node.until("the finding", lambda: "task_failing" in self.findings(), interval=0.5)
        self.flag.unlink()
        self.node.until("the recovery", lambda: "task_failing" not in self.findings(), interval=0.5)

    def test_promotion_waits_for_row_check(self):
        model = Model()
        self.node.until("the purge", lambda: model.churn(self.node) or self.node.metric("log_first_index") > 1)
        self.flag.touch()
        unverified, later = Node(self.workspace, "b"), Node(self.workspace, "c")
        unverified.start(f"--join={self.node.peer}", variables=self.hanging("snapshot"))
        unverified.until("the blocked check", self.flag.read_text)
        model.check(unverified)
        later.start(f"--join={self.node.peer}")
        later.until("the promotion of the later node", lambda: "c" in self.voters())
        self.assertEqual(self.voters(), {"a", "c"})
        self.flag.unlink()
        unverified.until("the promotion", lambda: "b" in self.voters())

    def test_promotion_repeats_row_check(self):
        model, learner = Model(), Node(self.workspace, "b", "--learner")
        learner.start(f"--join={self.node.peer}")
        learner.call("GET", "/readyz")
        learner.kill()
        # The download tells the leader that the learner is unverified, which it would otherwise learn at its next poll.
        missed = self.node.status()["applied"] + 10
        self.node.until("the purge", lambda: model.churn(self.node) or self.node.metric("log_first_index") > missed)
        learner.start(variables=self.hanging("snapshot"))
        model.check(learner)
        learner.await_scrub()
        # The learner copies the received files, on a thread with the same name as the check's.
        learner.until("the copy", lambda: learner.metric("snapshots_made_total"))
        scans = learner.metric('scans_total{result="ok"}')
        self.flag.touch()
        with ThreadPoolExecutor() as threads:
            command = ("members", "promote", "b", "--allow-degraded", f"--at={self.node.http}")
            promotion = threads.submit(self.workspace.run, *command)
            learner.until("the blocked check", self.flag.read_text)
            model.churn(self.node)
            self.assertEqual(self.voters(), {"a"})
            self.flag.unlink()
            promotion.result()
        learner.until("the promotion", lambda: "b" in self.voters())
        learner.until("the end of the check", lambda: learner.metric('scans_total{result="ok"}') > scans)
