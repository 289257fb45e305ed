"""Transfers through a bucket that fails, cuts or delays requests."""

import collections
import itertools
import subprocess
import threading
import time

from backup_case import TIERED, BackupCase
from faulty_bucket import CUT, FaultyBucket


class Outages(BackupCase):
    def setUp(self):
        super().setUp()
        self.bucket = FaultyBucket(self.workspace)

    def fill_without_backup(self, count=400, segment_bytes="64KiB"):
        self.node.start()
        self.node.call("GET", "/readyz")
        self.create_topic()
        self.admin("settings", "set", "stream-segment-bytes", segment_bytes)
        self.produce(count)
        self.backup_url = self.bucket.url

    def fill(self):
        self.fill_without_backup()
        self.start()
        for _ in range(3):
            self.await_backup()
            self.produce(20)
        self.await_backup()
        self.node.kill()
        self.bucket.requests.clear()

    def test_transfers_outlast_periodic_outages(self):
        self.fill_without_backup(3000)
        link = threading.Lock()

        def outage(method, path):
            # The link is so slow that no transfer fits between two outages.
            if "-t.0/" in path:
                with link:
                    time.sleep(0.25)
            return 503 if time.monotonic() % 10 < 2 else None

        self.bucket.fault = outage
        self.start("--backup-scrub-bytes=0")
        self.await_backup()
        self.node.kill()
        self.assertEqual(len(self.bucket.paths("PUT", "-t.0/")), len(self.node.files("streams/*-t.0/*.segment")))
        self.check_restore()

    def test_only_failed_parts_are_repeated(self):
        self.fill_without_backup(18_000, "64MiB")
        failures = itertools.count()
        self.bucket.fault = lambda method, path: 503 if "partNumber=2" in path and next(failures) < 10 else None
        self.start()
        self.await_backup()
        self.assertEqual(len(self.bucket.paths("PUT", "partNumber")), 3)
        self.verify()

    def test_upload_continues_after_restart(self):
        self.fill_without_backup()

        def uploaded():
            return collections.Counter(path.split("/")[-1][:20] for path in self.bucket.paths("PUT", "-t.0/"))

        self.bucket.fault = lambda method, path: 403 if "-t.0/" in path and len(uploaded()) >= 3 else None
        self.start()
        self.node.until("the failure", lambda: self.node.metric("backup_failures_total") and len(uploaded()) >= 3)
        self.node.kill()
        self.bucket.fault = lambda method, path: None
        self.start()
        self.await_backup()
        self.assertEqual(set(uploaded().values()), {1})
        self.verify()

    def test_cut_downloads_continue(self):
        self.fill()
        self.bucket.fault = lambda method, path: None if "list-type" in path else CUT
        self.check_restore()

    def test_restore_keeps_finished_work(self):
        self.fill()
        for kind in ("/00000000000000000000-", "/log/"):
            self.bucket.fault = lambda method, path, kind=kind: 503 if kind in path else None
            self.restore("--retry-seconds=1", code=1)
        self.bucket.fault = lambda method, path: None
        self.check_restore()
        self.assertEqual(set(collections.Counter(self.bucket.paths("GET", "-t.0/")).values()), {1})

    def test_listing_repeats_only_failed_page(self):
        self.fill_without_backup(0)
        for _ in range(11):
            self.produce(6100)
        self.start("--backup-scrub-bytes=0")
        self.await_backup()
        self.node.kill()
        self.bucket.requests.clear()
        failures = itertools.count()
        self.bucket.fault = lambda method, path: 503 if "continuation-token" in path and next(failures) < 10 else None
        self.restore()
        self.assertEqual(len(self.bucket.paths("GET", "segments%2F")), 2)

    def test_wrong_credentials_are_not_retried(self):
        self.backup_url = self.bucket.url
        self.workspace.environment["AWS_SECRET_ACCESS_KEY"] = "wrong"
        self.restore(code=1)
        self.assertEqual(len(self.bucket.requests), 1)

    def test_snapshot_reports_progress_and_denial(self):
        self.fill()
        self.start()
        uploads, released = itertools.count(), threading.Event()
        self.addCleanup(released.set)

        def deny_later_segments(method, path):
            return 403 if method == "PUT" and "-t.0/" in path and next(uploads) and released.wait() else None

        self.bucket.fault = deny_later_segments
        self.node.call("POST", "/v1/backup/snapshot")
        self.node.until("the progress", lambda: self.node.call("GET", "/v1/backup/jobs")["uploaded_bytes"])
        released.set()
        self.admin("backup", "snapshot", code=1)

    def test_hung_bucket_spares_local_partitions(self):
        self.tier_url = self.bucket.url
        self.start()
        self.create_topic()
        # If a fetch waited for each partition in turn, it would outlast the client.
        self.admin("topic", "create", "archive", "--partitions=10", *TIERED)
        kcat, released = ["kcat", "-q", "-b", self.kafka[self.node]], threading.Event()
        for partition in [*range(10)] * 2:
            subprocess.run([*kcat, "-P", "-t", "archive", f"-p{partition}"], input=b"x" * 40_000, check=True)
        self.node.until("the eviction", lambda: len(self.node.files("streams/*-archive.*/*.segment")) == 10)
        self.addCleanup(released.set)
        self.bucket.fault = lambda method, path: released.wait() and None
        options = ["-E", "-u", "-c20", "-X", "auto.offset.reset=earliest"]
        command = ["timeout", "-sKILL", "60", *kcat, *options, "-G", "g", "archive", "t"]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as consumer:
            for _ in range(20):
                subprocess.run([*kcat, "-P", "-t", "t"], input=b"local", check=True)
                self.assertEqual(consumer.stdout.readline(), b"local\n")
