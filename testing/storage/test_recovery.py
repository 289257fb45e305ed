"""Recovers from a survivor that is behind the backup."""

import json

from backup_case import BackupCase, flip
from faulty_bucket import FaultyBucket


class Recovery(BackupCase):
    def setUp(self):
        super().setUp()
        self.start()
        self.others = [self.add_node(name, f"--join={self.node.peer}") for name in "bc"]
        for node in self.others:
            self.start(node=node)
        self.node.until("the voters", lambda: sum(it["voter"] for it in self.node.status()["members"]) == 3)
        self.create_topic()
        self.produce(300)
        index = self.await_backup()
        for node in self.others:
            node.until("the replication", lambda node=node: node.status()["applied"] >= index)

    def lose_majority(self, survivor):
        survivor.kill()
        self.produce(700)
        self.await_backup()
        for node in self.workspace.nodes:
            node.kill()
        self.node = survivor

    def recover(self, *flags, code=0):
        summary = self.cli("recover", "collect", f"--data={self.node.data}").stdout
        (self.workspace.directory / "survivor.json").write_text(summary)
        self.plan()
        self.apply(*flags, code=code)
        return json.loads(summary)

    def plan(self):
        summary, plan = (self.workspace.directory / name for name in ("survivor.json", "plan.json"))
        destroyed = [f"--destroyed={name}" for name in "abc" if name != self.node.name]
        plan.write_text(self.cli("recover", "plan", summary, *destroyed).stdout)

    def apply(self, *flags, code=0):
        plan = self.workspace.directory / "plan.json"
        return self.cli("recover", "apply", plan, f"--data={self.node.data}", *flags, code=code)

    def use_backup(self):
        self.workspace.environment["SEACHANGE_BACKUP_URL"] = self.backup_url

    def test_backup_completes_the_survivor(self):
        self.lose_majority(self.others[1])
        self.use_backup()
        self.recover()
        # The operator cannot tell whether an interrupted run has taken effect.
        self.apply()
        self.start()
        self.check_records(self.node, 0, 1000)
        self.node.until("the comparison", lambda: self.objects("notes/released"))
        self.assertNotIn("backup_loss", self.findings())
        self.await_backup()
        self.check_restore()

    def test_backup_replaces_uncommitted_entries(self):
        survivor = self.node
        for node in self.others:
            node.kill()
        with self.assertRaises(AssertionError):
            self.admin("settings", "set", "stream-segment-bytes", "1MiB", "--timeout=1")
        survivor.kill()
        for node in self.others:
            node.start(f"--backup-url={self.backup_url}")
        self.node = self.others[0]
        self.node.call("GET", "/readyz")
        self.lose_majority(survivor)
        self.use_backup()
        summary = self.recover()
        self.assertGreater(summary["last"], summary["committed"])
        self.start()
        self.check_records(self.node, 0, 1000)
        self.assertGreater(len(self.node.files("streams/*-t.0/*.segment")), 14)

    def test_only_outages_permit_unchecked_recovery(self):
        self.lose_majority(self.others[1])
        bucket = FaultyBucket(self.workspace)
        for status, code in ((403, 1), (503, 0)):
            bucket.fault = lambda method, path, status=status: status
            self.recover(f"--backup-url={bucket.url}", code=code)
        self.start()
        self.check_records(self.node, 0, 300)
        self.await_finding("backup_loss")

    def test_damaged_page_needs_acceptance(self):
        self.lose_majority(self.others[1])
        flip(self.objects("log/*")[-1])
        self.use_backup()
        self.recover(code=1)
        self.apply("--accept-backup-loss")
        self.start()
        self.await_finding("backup_loss")

    def recover_partially(self):
        """Leaves the survivor with some of the backup's entries. Returns the damaged page and its original contents."""
        self.others[1].kill()
        for count in (200, 500):
            self.produce(count)
            self.await_backup()
        for node in self.workspace.nodes:
            node.kill()
        self.node = self.others[1]
        page = self.objects("log/*")[-1]
        intact = page.read_bytes()
        flip(page)
        self.use_backup()
        planned = self.recover(code=1)
        extended = json.loads(self.cli("recover", "collect", f"--data={self.node.data}").stdout)
        self.assertGreater(extended["last"], planned["last"])
        return page, intact

    def test_partial_catch_up_continues(self):
        page, intact = self.recover_partially()
        page.write_bytes(intact)
        self.apply()
        self.start()
        self.check_records(self.node, 0, 1000)

    def test_partial_catch_up_ends_without_backup(self):
        self.recover_partially()
        self.backup.rename(self.backup.with_name("unreachable"))
        self.assertIn("--accept-backup-loss", self.apply(code=1).stderr)
        self.apply("--accept-backup-loss")

    def test_start_invalidates_the_plan(self):
        page, intact = self.recover_partially()
        page.write_bytes(intact)
        for node in self.workspace.nodes:
            node.start(f"--backup-url={self.backup_url}")
        self.node.until("the quorum", lambda: self.node.status()["leader"])
        self.node.kill()
        self.assertIn("plan again", self.apply(code=1).stderr)

    def test_repair_invalidates_the_plan(self):
        self.recover_partially()
        marker = self.node.data / "recovering"
        self.assertTrue(marker.exists())
        self.cli("rebuild", f"--data={self.node.data}")
        self.node.start()
        self.node.until("the rebuild", lambda: "rebuild_started" in self.node.log.read_text())
        self.assertFalse(marker.exists())

    def test_plan_keeps_backup_of_older_term(self):
        self.lose_majority(self.others[1])
        summary = json.loads(self.cli("recover", "collect", f"--data={self.node.data}").stdout)
        # The survivor of a later election can end with an uncommitted entry that the backup's entries have replaced.
        summary |= {"last": summary["last"] + 1, "last_term": summary["last_term"] + 10}
        (self.workspace.directory / "survivor.json").write_text(json.dumps(summary))
        self.use_backup()
        self.plan()
        plan = json.loads((self.workspace.directory / "plan.json").read_text())
        self.assertEqual(plan.get("backup", {}).get("url"), self.backup_url)

    def test_late_backup_plan_warns(self):
        self.lose_majority(self.others[1])
        self.recover()
        self.use_backup()
        self.plan()
        self.assertIn("seachange restore", self.apply().stderr)

    def test_earlier_epoch_awaits_acceptance(self):
        self.lose_majority(self.others[1])
        self.recover()
        self.start("--backup-retain-hours=1")
        self.await_finding("backup_loss")
        self.await_backup()
        first = next(self.backup.glob("*/2-*/snapshots/*.done"))
        for _ in range(3):
            self.next_snapshot()

        def has_expired(paths):
            self.clock.advance(1)
            return not any(path.exists() for path in paths)

        self.node.until("retention", lambda: has_expired([first]), interval=1)
        self.count = 1000
        self.check_restore("--epoch=1")
        self.admin("backup", "accept-loss")
        self.node.until("the deletion", lambda: has_expired(self.backup.glob("*/1/*/0*")), interval=1)
