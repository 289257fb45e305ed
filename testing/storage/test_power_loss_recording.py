"""Checks that the recorder and the model of the disk lose exactly the changes that were not synced."""

import platform
import random
import subprocess
import sys
import unittest

from node import Workspace
from power_loss_disk import Loss
from power_loss_recording import Recording

PRELUDE = """
import ctypes, mmap, os
from pathlib import Path
def sync(path): os.fsync(os.open(path, os.O_RDONLY))
"""


@unittest.skipUnless(platform.machine() == "x86_64", "the recorder requires x86-64")
class Recorder(unittest.TestCase):
    def record(self, script):
        """Runs Python in a directory with the durable file `old`."""
        workspace = self.enterContext(Workspace())
        (workspace.data / "old").write_bytes(b"1")
        library = workspace.compile("power_loss_recorder.c")
        recording = Recording(workspace.data, workspace.directory / "recording", library)
        command = [sys.executable, "-B", "-c", PRELUDE + script]
        subprocess.run(command, cwd=workspace.data, env=recording.variables, check=True)
        recording.finish()
        return recording

    def outcomes(self, script, loss=Loss.RANDOM):
        recording, rng, found = self.record(script), random.Random(0), []
        disk = next(recording.replay([recording.end]))
        for _ in range(500):
            files = {str(path): contents for path, contents in disk.image(loss, rng).paths.items()}
            found += [files] * (files not in found)
        return found

    def test_file_sync_omits_the_name(self):
        outcomes = self.outcomes("Path('new').write_text('2'); sync('new')")
        self.assertCountEqual(outcomes, [{"old": b"1"}, {"old": b"1", "new": b"2"}])

    def test_directory_sync_omits_the_contents(self):
        outcomes = self.outcomes("Path('new').write_text('2'); sync('.')")
        self.assertCountEqual([files["new"] for files in outcomes], [b"", b"\0", b"2"])

    def test_lost_directory_loses_its_files(self):
        outcomes = self.outcomes("os.mkdir('d'); os.link('old', 'd/link'); sync('d')", Loss.ALL)
        self.assertEqual(outcomes, [{"old": b"1"}])

    def test_direct_rename_is_atomic(self):
        # 82 is the number of rename.
        script = "Path('new').write_text('2'); sync('new'); sync('.'); ctypes.CDLL(None).syscall(82, b'new', b'old')"
        self.assertCountEqual(self.outcomes(script), [{"old": b"1", "new": b"2"}, {"old": b"2"}])

    def test_sectors_are_lost_independently(self):
        outcomes = self.outcomes("os.writev(os.open('old', os.O_WRONLY), [b'a' * 512, b'b' * 512])")
        self.assertIn({"old": b"1" + bytes(511) + b"b" * 512}, outcomes)
        self.assertIn({"old": b"a" * 512 + bytes(512)}, outcomes)

    def test_unrecorded_write_is_detected(self):
        with self.assertRaisesRegex(AssertionError, "missed a system call"):
            self.record("mmap.mmap(os.open('old', os.O_RDWR), 1)[0] = 0")
