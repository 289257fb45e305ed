"""Damages the buckets of a running node, and checks its repairs, its health and its retention."""

import shutil

from backup_case import TIERED, BackupCase, flip


class Scrub(BackupCase):
    def fill(self, *flags):
        self.start(*flags)
        self.await_backup()
        self.create_topic()
        self.produce(400)
        self.next_snapshot()

    def test_daily_scrub_repairs_objects(self):
        self.fill()
        self.node.kill()
        segments, pages = self.objects("segments/*-t.0/*"), self.objects("log/*")
        flip(segments[0])
        segments[-1].unlink()
        flip(max(pages, key=lambda page: page.stat().st_size))
        self.verify(code=1)
        self.clock.advance(25 * 60)
        self.start("--backup-snapshot-hours=100")
        self.node.until("the repairs", lambda: self.node.metric("backup_repairs_total") >= 3)
        self.verify()

    def test_truncated_object_is_not_reused(self):
        self.fill("--backup-scrub-bytes=0")
        self.objects("segments/*-t.0/*")[1].write_bytes(b"short")
        self.next_snapshot()
        self.node.kill()
        for manifest in self.objects("snapshots/*.done")[:-1]:
            manifest.unlink()
        self.verify()

    def test_corrupt_object_is_not_reused(self):
        self.fill("--backup-snapshot-hours=1")
        self.admin("backup", "scrub")
        flip(self.objects("segments/*-t.0/*")[1])
        self.next_snapshot(hours=2)
        self.node.kill()
        for manifest in self.objects("snapshots/*.done")[:-1]:
            manifest.unlink()
        self.verify()

    def test_full_snapshot_shares_nothing(self):
        self.fill()
        earlier = self.objects("segments/*/*") + self.objects("snapshots/*")
        self.admin("backup", "snapshot")
        self.node.kill()
        for path in earlier:
            path.unlink()
        self.check_restore()

    def test_reported_range_excludes_damage(self):
        self.fill()
        first, second = self.objects("snapshots/*.done")
        flip(first.with_suffix(""))
        self.admin("backup", "scrub", code=1)
        self.assertLessEqual({"backup_gap", "backup_damaged"}, self.findings())
        self.start()
        oldest = self.node.until("the range", lambda: self.node.status()["backup"]["oldest_index"])
        self.assertEqual(oldest, int(second.name[:20]))

    def test_gap_ends_with_its_cause(self):
        self.fill()
        for code in (1, 0):
            flip(self.objects("snapshots/*")[0])
            self.admin("backup", "scrub", code=code)
        self.assertNotIn("backup_gap", self.findings())

    def test_retention_keeps_the_good_base(self):
        self.fill("--backup-scrub-bytes=0")
        self.next_snapshot()
        self.node.kill()
        first, *later = self.objects("snapshots/*.done")
        for manifest in later:
            flip(manifest.with_suffix(""))
        self.clock.advance(120)
        self.start("--backup-scrub-bytes=0", "--backup-retain-hours=1")
        self.produce(1)

        def is_noticed():
            self.clock.advance(1)
            return "backup_damaged" in self.findings()

        self.node.until("retention", is_noticed, interval=1)
        self.assertTrue(first.exists())

    def test_vanished_backup_needs_acceptance(self):
        self.fill()
        self.node.kill()
        shutil.rmtree(self.backup)
        for _ in range(2):
            self.start()
            self.await_backup()
            self.await_finding("backup_loss")
        self.admin("backup", "accept-loss")
        self.admin("status", "--check")

    def test_lost_offloaded_object_is_reported(self):
        self.start()
        self.create_topic(*TIERED)
        self.produce(400)
        self.await_eviction()
        path = self.offloaded()[2]
        content = path.read_bytes()
        path.unlink()
        self.clock.advance(2)
        self.await_finding("tiering_damaged")
        self.await_backup()
        self.admin("backup", "scrub", code=1)
        self.assertIsNone(self.node.status()["backup"]["oldest_index"])
        self.assertIn("--accept-lost-events", self.cli("status", f"--at={self.node.http}").stdout)
        self.produce(200)
        self.await_eviction()
        path.write_bytes(content)
        self.admin("backup", "scrub")

    def test_failing_snapshots_are_reported(self):
        self.start()
        self.await_backup()
        self.create_topic()
        self.produce(1)
        (stream,) = self.node.files("streams/*-t.0")
        # A file in place of the stream's directory fails only the uploads of its segments.
        (self.objects("segments")[0] / stream.name).touch()
        self.clock.advance(3 * 24 * 60)
        self.produce(1)
        self.await_finding("backup_snapshot_overdue")
