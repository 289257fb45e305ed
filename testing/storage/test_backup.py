"""Uploads file snapshots to a continuous backup in a directory or a bucket."""

import io
import threading
import unittest

from backup_case import flip
from clock import Clock
from faulty_bucket import FaultyBucket
from model import Model
from node import Node, Workspace

FORMAT_PREFIX_BYTES = 12


def varint(reader):
    (byte,) = reader.read(1)
    return byte if byte < 0x80 else byte & 0x7F | varint(reader) << 7


def state_objects(manifest):
    """Returns the paths of the state files that a `Manifest` (crates/node/src/backup/objects.rs) lists."""
    reader, objects = io.BytesIO(manifest.read_bytes()[FORMAT_PREFIX_BYTES:]), set()
    for _ in range(varint(reader)):
        stream, size, digest = reader.read(varint(reader)), varint(reader), int.from_bytes(reader.read(16), "little")
        name = f"{size:020}-{digest:032x}-{varint(reader)}-{varint(reader):016x}"
        if stream == b"_state":
            objects.add(manifest.parents[1] / "segments/_state" / name)
    return objects


def contents(objects):
    """Returns the size and the hash of each object."""
    return {tuple(path.name.split("-")[:2]) for path in objects}


def total_bytes(objects):
    return sum(path.stat().st_size for path in objects)


class Backup(unittest.TestCase):
    def setUp(self):
        self.workspace = self.enterContext(Workspace())
        self.node, self.model = Node(self.workspace, "a"), Model()
        self.bucket = self.workspace.directory / "backup"
        self.bucket.mkdir()
        self.clock = Clock(self.workspace)

    def start(self, *flags):
        self.node.start(f"--backup-url={self.bucket.as_uri()}", *flags, variables=self.clock.variables)
        self.node.await_scrub()

    def write(self):
        """Changes a few rows, which also advances log time, and waits until the backup has the entry."""
        self.model.churn(self.node)
        index = self.node.status()["applied"]
        self.node.until("the upload of the log", lambda: self.node.metric("backup_index") >= index)

    def manifests(self):
        return sorted(self.bucket.glob("**/snapshots/*.done"))

    def stored(self):
        return set(self.bucket.glob("**/segments/_state/*"))

    def await_snapshot(self, count):
        self.node.until(f"snapshot {count}", lambda: len(self.manifests()) == count)
        self.write()
        return state_objects(self.manifests()[-1])

    def next_snapshot(self):
        count = len(self.manifests())
        self.clock.advance(61)
        self.write()
        return self.await_snapshot(count + 1)

    def check_restore(self, name):
        restored = Node(self.workspace, name)
        self.workspace.run("restore", f"--from={self.bucket.as_uri()}", f"--data={restored.data}")
        restored.start()
        self.model.check(restored)
        restored.verify()

    def test_backup_retains_two_independent_bases(self):
        self.node.start()
        self.node.await_conversion()
        # Compactions do not rewrite this blob file, so every snapshot contains it.
        self.model.put_blobs(self.node, "large")
        self.node.verify()
        self.start("--backup-snapshot-hours=1")
        first, second = self.await_snapshot(1), self.next_snapshot()
        self.assertTrue(contents(first) & contents(second))
        self.assertFalse(first & second)

        modified = {path: path.stat().st_mtime_ns for path in self.stored()}
        third = self.next_snapshot()
        uploaded = {path for path in self.stored() if path.stat().st_mtime_ns != modified.get(path)}
        self.assertFalse(second & third)
        self.assertEqual(contents(uploaded), contents(third) - contents(first))
        self.assertLess(total_bytes(uploaded), total_bytes(third) / 4)

        # All three snapshots leave the window. Retention runs every ten minutes, and compares log times.
        manifests = self.manifests()
        self.start("--backup-retain-hours=1")
        for minutes in (120, 11):
            self.write()
            self.clock.advance(minutes)
        self.node.until("retention", lambda: not self.stored() & (first - third))
        self.write()
        self.node.verify()
        self.node.kill()
        self.assertEqual(self.manifests(), manifests[1:])
        self.assertEqual(self.stored(), second | third)
        self.workspace.run("backup", "verify", f"--from={self.bucket.as_uri()}")
        self.check_restore("from-newest")

        for path in third:
            path.unlink()
        self.check_restore("from-older")
        self.workspace.run("replay", f"--from={self.bucket.as_uri()}", f"--keep={self.workspace.directory}/copy")


class ChangedFile(unittest.TestCase):
    def test_file_changed_after_its_check_is_rejected(self):
        workspace = self.enterContext(Workspace())
        bucket, node, model = FaultyBucket(workspace), Node(workspace, "a"), Model()
        node.start()
        node.await_conversion()
        node.await_scrub()
        model.put_blobs(node, "large")
        node.verify()
        first_upload = threading.Lock()

        def change_blob_file(method, path):
            # The node has checked all files by now. It uploads one at a time, and begins with the tables.
            if method == "PUT" and "/_state/" in path and first_upload.acquire(blocking=False):
                (blob,) = node.files("snapshots/files-*/blobs/*")
                flip(blob)

        bucket.fault = change_blob_file
        node.start(f"--backup-url={bucket.url}", "--backup-scrub-bytes=0")
        node.until("a snapshot in the backup", lambda: bucket.paths("PUT", ".done"), interval=0.1)
        self.assertIn("changed during its upload", node.log.read_text())
        node.kill()
        # The name of each object ends with the id of its attempt.
        first_attempt = bucket.paths("PUT", "/_state/")[0].rsplit("-", 1)[1]
        self.assertEqual(bucket.paths("PUT", f"{first_attempt}.done"), [])

        workspace.run("backup", "verify", f"--from={bucket.url}")
        restored = Node(workspace, "restored")
        workspace.run("restore", f"--from={bucket.url}", f"--data={restored.data}")
        restored.start()
        model.check(restored)
        restored.verify()
