"""Restores from backups with missing and damaged objects."""

import re
import shutil
import subprocess
from datetime import UTC, datetime, timedelta

from backup_case import TIERED, BackupCase, flip
from node import LEVEL_3_BINARY, Rejected


class Restore(BackupCase):
    def fill(self, *topic_flags):
        """Creates a backup whose first snapshot is empty, and whose second has most records."""
        self.start()
        self.await_backup()
        self.create_topic(*topic_flags)
        self.produce(400)
        if topic_flags:
            self.await_eviction()
        self.next_snapshot()
        self.produce(200)
        self.await_backup()
        self.node.kill()

    def expire_first_snapshot(self):
        for path in self.objects("snapshots/*")[:2]:
            path.unlink()

    def check_accepted_loss(self):
        self.assertIn("events_lost", self.restore(code=1))
        (lost,) = self.restore("--accept-lost-events")["lost_events"]
        self.assertLess(lost["last"] - lost["first"], 65)
        self.start(node=self.new)
        self.check_records(self.new, 0, lost["first"])
        self.check_records(self.new, lost["last"] + 1, self.count)
        with self.assertRaisesRegex(Rejected, "events_lost"):
            self.check_records(self.new, lost["last"], self.count)
        for query, offset in ((f"from={lost['first'] - 1}", lost["first"] - 1), ("last=true", lost["last"] + 1)):
            page = self.new.call("GET", f"/v1/topics/t/partitions/0/records?limit=1000&{query}")
            self.assertEqual(page["records"][0]["offset"], offset)
        consumer = ["kcat", "-C", "-e", "-b", self.kafka[self.new], "-t", "t", "-o", str(lost["first"])]
        self.assertIn(b"Invalid message", subprocess.run(consumer, capture_output=True, timeout=60).stderr)
        self.new.verify()
        self.node = self.new
        self.admin("resume")
        self.admin("backup", "scrub")
        self.admin("backup", f"--to={self.workspace.directory}/copy")
        self.admin("status", "--check")

    def test_damaged_snapshot_falls_back(self):
        self.fill()
        flip(self.objects("snapshots/*.done")[-1].with_suffix(""))
        self.check_restore()

    def test_manifests_are_not_needed(self):
        self.fill()
        for path in self.objects("snapshots/*.done"):
            path.unlink()
        self.check_restore()

    def test_damaged_segment_falls_back(self):
        self.fill()
        flip(self.objects("segments/*-t.0/*")[1])
        self.check_restore()

    def test_log_rebuilds_offloaded_objects(self):
        self.fill(*TIERED)
        shutil.rmtree(self.tier)
        self.assertIn("offsets 0 to", self.verify(code=1))
        self.check_restore()

    def test_lost_segment_needs_acceptance(self):
        self.fill()
        self.expire_first_snapshot()
        self.objects("segments/*-t.0/*")[2].unlink()
        self.check_accepted_loss()

    def test_log_continues_lost_last_segment(self):
        self.fill()
        self.expire_first_snapshot()
        flip(self.objects("segments/*-t.0/*")[-1])
        self.check_accepted_loss()

    def test_lost_offloaded_object_needs_acceptance(self):
        self.fill(*TIERED)
        self.expire_first_snapshot()
        flip(self.offloaded()[2])
        self.check_accepted_loss()

    def lose_segment(self):
        self.fill()
        self.expire_first_snapshot()
        segment = self.objects("segments/*-t.0/*")[2]
        flip(segment)
        self.assertNotIn("continuing", self.restore(code=1))
        return segment

    def test_acceptance_keeps_finished_work(self):
        self.lose_segment()
        self.assertIn("continuing", self.restore(code=1))

    def test_returned_segment_replaces_placeholder(self):
        flip(self.lose_segment())
        self.check_restore("--accept-lost-events")

    def test_migration_explains_lost_range(self):
        self.lose_segment()
        self.check_accepted_loss()
        target = self.add_node("target")
        self.start("--backup-allow-other-clusters", node=target)
        start = "migrate", "start", f"--from={self.new.http}", "--topics", "--follow", f"--at={target.http}"
        (end,) = re.findall(r"stream trim.*excluding offset (\d+)", self.cli(*start, code=1).stderr)
        self.admin("stream", "trim", min(self.new.files("streams/*-t.0")).name, f"--before={end}")
        page = "/v1/topics/t/partitions/0/records"
        target.until("the copy", lambda: target.call("GET", page)["end"] == self.count)
        self.check_records(target, int(end), self.count)

    def test_damaged_work_is_repeated(self):
        self.fill()
        page = self.objects("log/*")[-1]
        flip(page)
        self.restore(code=1)
        flip(page)
        flip(max(self.new.files("streams/*-t.0/*.segment")))
        self.check_restore()

    def test_absent_source_is_not_lost(self):
        self.fill(*TIERED)
        self.expire_first_snapshot()
        flags = "--accept-lost-events", f"--source-tiering-url={self.tier_url}-unmounted"
        self.assertIn("does not exist", self.restore(*flags, code=1))
        self.check_restore()

    def test_bucket_completes_directory_backup(self):
        self.fill(*TIERED)
        self.start()
        copy = self.workspace.directory / "copy"
        self.admin("backup", f"--to={copy}")
        self.node.kill()
        flip(min(copy.glob("tiered/*/*-t.0/*")))
        self.offloaded()[1].unlink()
        self.cli("restore", f"--from={copy}", f"--data={self.new.data}", f"--source-tiering-url={self.tier_url}")
        self.start(node=self.new)
        self.check_records(self.new, 0, self.count)

    def test_resumed_copies_get_current_key(self):
        self.fill(*TIERED)
        self.expire_first_snapshot()
        originals, key = self.offloaded(), self.workspace.directory / "key"
        flip(originals[2])
        self.restore(code=1)
        flip(originals[2])
        self.cli("backup", "key", f"--out={key}")
        self.restore(f"--tiering-key-file={key}")
        self.assertEqual({path.read_bytes()[:4] for path in self.offloaded() if path not in originals}, {b"age-"})

    def test_undecryptable_object_is_not_lost(self):
        self.fill(*TIERED)
        self.expire_first_snapshot()
        self.offloaded()[2].write_bytes(b"age-encryption.org/v1\n")
        self.assertIn("--tiering-key-file", self.restore("--accept-lost-events", code=1))

    def test_damaged_page_ends_the_range(self):
        self.fill()
        page = self.objects("log/*")[-1]
        flip(page)
        last = int(page.name.split("-")[1]) - 1
        self.assertIn(f"--to-index {last}", self.restore("--accept-lost-events", code=1))
        self.assertEqual(self.restore(f"--to-index={last}")["index"], last)

    def test_missing_page_needs_a_target(self):
        self.start()
        self.create_topic()
        for _ in range(4):
            self.await_backup()
            self.produce(1)
        self.await_backup()
        self.node.kill()
        page = self.objects("log/*")[-2]
        page.unlink()
        last = int(page.name.split("-")[1]) - 1
        self.assertIn(f"--to-index {last}", self.restore(code=1))
        self.assertEqual(self.restore(f"--to-index={last}")["index"], last)

    def test_damaged_note_is_reported(self):
        self.start()
        self.await_backup()
        self.node.kill()
        note = self.objects("log")[0].with_name("notes") / "idle"
        note.parent.mkdir(exist_ok=True)
        note.write_text("damaged")
        for command in (["backup", "verify"], ["restore", f"--data={self.new.data}"]):
            self.assertIn("notes/idle is damaged", self.cli(*command, f"--from={self.backup_url}").stderr)

    def test_dry_run_writes_nothing(self):
        self.fill(*TIERED)
        before = set(self.workspace.directory.rglob("*"))
        planned = self.restore("--dry-run")
        self.assertEqual(set(self.workspace.directory.rglob("*")), before)
        self.restore("--dry-run", f"--tiering-url={self.offloaded()[0].as_uri()}/tier", code=1)
        self.assertEqual(planned["digest"], self.restore()["digest"])

    def test_copies_replace_the_tiering_bucket(self):
        self.start("--backup-copy-offloaded")
        self.await_backup()
        self.create_topic(*TIERED)
        self.produce(400)
        self.await_eviction()
        self.next_snapshot()
        flip(self.offloaded()[1])
        self.admin("backup", "scrub")
        self.node.kill()
        self.verify()
        self.expire_first_snapshot()
        shutil.rmtree(self.tier)
        self.check_restore()

    def test_idle_time_is_restorable(self):
        self.start()
        self.await_backup()
        self.create_topic()
        self.await_backup()

        def is_recorded():
            self.clock.advance(1)
            return self.objects("notes/idle")

        self.node.until("the note", is_recorded, interval=2)
        self.node.kill()
        last = self.restore("--dry-run")
        time = datetime.fromtimestamp(last["time_ms"] / 1000, UTC) + timedelta(milliseconds=2)
        self.assertEqual(self.restore(f"--to-time={time.isoformat()}")["index"], last["index"])
        # Only the note proves that the last page has existed.
        shutil.rmtree(self.new.data)
        self.objects("log/*")[-1].unlink()
        self.assertIn("--to-index", self.restore(code=1))
        self.verify(code=1)

    def test_released_backup_and_hold_survive(self):
        buckets = f"--backup-url={self.backup_url}", f"--tiering-url={self.tier_url}"
        self.node.start(*buckets, command=[LEVEL_3_BINARY])
        self.node.call("GET", "/readyz")
        self.create_topic(*TIERED)
        self.produce(300)
        self.await_eviction()
        self.await_backup()
        self.start()
        self.node.until("the upgrade", lambda: b"0.3.0" not in self.node.request("GET", "/v1/members"))
        self.admin("level", "hold")
        self.await_backup()
        self.node.kill()
        self.check_restore()
        self.node = self.new
        self.admin("resume")
        self.admin("level", "raise", code=1)
        self.assertEqual((self.new.data / "level-hold").read_text(), "3")
