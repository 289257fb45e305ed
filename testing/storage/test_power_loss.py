"""Cuts the power during checkpoints, compactions, snapshots, installations, repairs, erasure and restores."""

import platform
import re
import shutil
import unittest
from contextlib import suppress

from backup_case import flip
from harness.cluster import TIMEOUT_SECONDS
from node import Exited, Workspace
from power_loss_history import FEED
from power_loss_scenario import VICTIM, Scenario, describe, path_of, victim_syncs
from test_erasure import MARKER, copies
from test_kills import BLOBS, PURGE_EAGERLY, TABLES, form_cluster

SEGMENTS = f"streams/{FEED}/*.segment"
# Rows that no workload changes.
ROWS = [f"row-{number:03}" for number in range(500)]


class FirstStart(Scenario):
    """A node founds a cluster, converts its state to level 4, and creates a collection."""

    images = 24
    expected = ("rename identity", "rename state/tree")
    controls = (
        r"\.\.",
        r"\.",
        "identity.new",
        "notes.new",
        "owner.new",
        "log/vote.new",
        "log/terms.new",
        "streams",
        r"state/tree.new/(v\d+|current)",
        "state/tree.new(/tables|/blobs)?",
    )

    def act(self):
        form_cluster(self.nodes)
        for _ in range(2):
            self.history.churn(self.victim)
            self.victim.verify()


class Populated(Scenario):
    """The cluster starts with rows, and with a feed whose stream has several segments."""

    def prepare(self):
        form_cluster(self.nodes)
        self.populate(self.nodes[0])

    def populate(self, node):
        self.history.churn(node)
        self.workspace.run("settings", "set", "stream-segment-bytes", "64KiB", f"--at={node.http}")
        node.call("PUT", "/v1/apps/documents/tables/rows/changes")
        self.write(node)

    def write(self, node):
        """Changes small rows, and fills a segment of the stream."""
        self.history.churn(node)
        self.history.put(node, ["wide"], 64 << 10)
        self.history.churn(node)

    def await_deletion(self, paths):
        assert paths
        self.victim.until(f"the deletion of {paths}", lambda: not any(path.exists() for path in paths))

    def purge(self, node, index):
        node.until("the purge", lambda: self.history.churn(node) or node.metric("log_first_index") > index)

    def purge_logs(self):
        """Stops the nodes, after the victim has purged the start of its log."""
        self.kill(*self.nodes)
        for node in self.nodes:
            node.start(*PURGE_EAGERLY)
        self.purge(self.victim, 1)
        self.kill(*self.nodes)


class Checkpoints(Populated):
    """Checkpoints lead to compactions. A kill leaves unsynced changes to the next process."""

    images = 24
    expected = (r"remove state/tree/tables/\d+", r"create streams/.*\.segment", "write log/vote")
    controls = (
        r"log/\d+\.log",
        "log/vote",
        "state/tree",
        "state/tree/tables",
        r"state/tree/tables/\d+",
        r"state/tree/v\d+",
        r"state/tree/(\.tmp\w+|current)",
        "streams/[^/]+",
        r"streams/.*\.segment",
    )

    def act(self):
        for _ in range(2):
            self.victim.start()
            self.victim.await_scrub()
            self.write(self.victim)
            self.victim.verify()
            table = max(self.victim.files(TABLES), key=lambda path: int(path.name))
            self.victim.until("a compaction", lambda table=table: self.checkpoint() or not table.exists())
            self.write(self.victim)
            self.kill(self.victim)

    def checkpoint(self):
        self.history.churn(self.victim)
        self.victim.verify()


class Blobs(Populated):
    """Checkpoints write blob files, and a compaction relocates their live rows. There is no feed."""

    images = 16
    expected = (r"create state/tree/blobs/\d+", r"remove state/tree/blobs/\d+")
    controls = ("state/tree/blobs", r"state/tree/blobs/\d+")

    def populate(self, node):
        self.history.churn(node)

    def act(self):
        self.victim.start()
        self.victim.await_scrub()
        # A quiet node reclaims space from 8 MiB of garbage.
        for part in range(3):
            self.history.put_blobs(self.victim, f"large-{part}")
            self.victim.verify()
        files = self.victim.files(BLOBS)
        for part in range(3):
            self.history.delete(self.victim, [key for key in self.history.rows if key.startswith(f"large-{part}")][1:])
        self.victim.verify()
        self.await_deletion(files)


class Snapshots(Populated):
    """The only voter copies its state for snapshots, trims a stream, and deletes a segment of its log."""

    images = 28
    expected = (r"write snapshots/files-\w+/blobs/\d+", r"remove snapshots/\d+\.snapshot", r"remove log/\d+\.log")
    expected += (r"remove streams/.*\.segment",)
    controls = (
        "log",
        "snapshots",
        r"snapshots/\d+\.new",
        r"snapshots/files-\w+",
        r"snapshots/files-\w+/(tables|blobs)",
        r"snapshots/files-\w+/(tables|blobs)/\d+",
        r"snapshots/files-\w+/(v\d+|current)",
    )

    def act(self):
        self.victim.start()
        self.victim.await_scrub()
        segment = min(self.victim.files("log/*.log"))
        for _ in range(2):
            self.history.put_blobs(self.victim, "large")
            self.victim.snapshot()
            self.victim.call("POST", f"/v1/streams/{FEED}/trim", {"before": self.history.latest.states[0].events})
        self.kill(self.victim)
        self.victim.start(*PURGE_EAGERLY)
        self.purge(self.victim, self.victim.status()["last"])
        self.await_deletion({segment})
        self.write(self.victim)

    def restart(self):
        index = max((int(path.stem) for path in self.victim.files("snapshots/*.snapshot")), default=0)
        super().restart()
        self.victim.status()
        first = self.victim.metric("log_first_index")
        assert first <= index + 1, f"the log begins at entry {first:g}, but the newest snapshot is at entry {index}"


class SecondCopy(Populated):
    """The only voter trims the segments of its snapshot. It loses its state with the power, and must rebuild it."""

    images = 12
    expected = (r"link snapshots/files-\w+/segments/.*", r"remove streams/.*\.segment")
    controls = (r"snapshots/files-\w+/segments",)

    def prepare(self):
        super().prepare()
        self.purge_logs()
        self.history.promise(is_damaged=True)

    def act(self):
        self.victim.start()
        self.victim.await_scrub()
        for _ in range(2):
            self.write(self.victim)
            self.victim.snapshot()
            segment = min(self.victim.files(SEGMENTS))
            self.victim.call("POST", f"/v1/streams/{FEED}/trim", {"before": self.history.latest.states[0].events})
            self.victim.verify()
            self.await_deletion({segment})
        # A new segment makes the deletion durable.
        self.write(self.victim)
        self.victim.verify()

    def alter(self, image, promise):
        if promise.is_damaged:
            image.paths = {path: it for path, it in image.paths.items() if not path.is_relative_to(f"{VICTIM}/state")}


class Erasure(Populated):
    """A node erases a deleted value. Once it has recorded that, no power loss may bring the value back."""

    images = 12
    expected = ("rename erased", r"remove log/\d+\.log", r"remove snapshots/\d+\.snapshot")

    def populate(self, node):
        self.history.churn(node)
        self.history.write(node, {"marked": MARKER})
        node.snapshot()
        self.history.delete(node, ["marked"])
        assert all(copies(node, place) for place in ("log/*.log", TABLES, "snapshots/*/tables/*"))
        node.call("PUT", "/v1/settings/erasure-seconds", {"value": 10})

    def act(self):
        self.restart()
        self.history.churn(self.victim)

    def restart(self):
        super().restart()
        # The start deletes the unused files that the power loss has brought back. The next pass begins only later.
        self.victim.status()
        self.victim.until("the record of the erasure", lambda: self.victim.files("erased"))
        assert not (found := copies(self.victim)), f"the erased value is in {found}"


class Installation(Populated):
    """A voter returns after the others have purged the entries that it needs, and then links a snapshot of its own."""

    images = 20
    peers = ("a", "b")
    expected = ("write incoming/.*", r"link state-\d+/.*/tables/\d+", "remove state", r"link snapshots/files-.*")
    controls = (
        "incoming",
        "incoming/snapshot",
        "incoming/parts/.*",
        "incoming/files-.*",
        "incoming/streams(/[^/]+)?",
        r"incoming/streams/.*\.segment",
    )

    def prepare(self):
        super().prepare()
        self.victim.snapshot()
        last = self.victim.status()["last"]
        self.kill(*self.nodes)
        for node in self.nodes[:-1]:
            node.start(*PURGE_EAGERLY)
        for node in self.nodes[:-1]:
            self.purge(node, last + 10)

    def act(self):
        self.restart()
        self.victim.until("the installation", lambda: self.history.churn(self.nodes[0]) or self.is_installed())
        self.write(self.victim)
        self.victim.snapshot()
        # The victim is then part of every quorum.
        self.kill(self.nodes[0])
        self.write(self.victim)

    def is_installed(self):
        return not self.victim.files("state")


class Repair(Populated):
    """The victim starts with damaged files and a purged log. After its repair, it must not need another."""

    # The number of syncs, up to the one that commits the repair, each of which is interrupted.
    last_syncs = 0

    def prepare(self):
        super().prepare()
        self.purge_logs()
        for node in self.nodes:
            node.start()
        self.write(self.victim)
        self.victim.verify()
        self.kill(*self.nodes)
        self.damage()
        self.history.promise(is_damaged=True)

    def act(self):
        self.restart()
        self.victim.await_repair()
        self.history.promise(is_damaged=False)
        self.write(self.victim)
        self.victim.verify()

    def critical_syncs(self, history):
        if not self.last_syncs:
            return []
        syncs = [sync for sync in victim_syncs(history.recording) if sync.position < history.completions()[0]]
        # The sync of the data directory follows that of the local metadata.
        end = max(number for number, sync in enumerate(syncs) if path_of(sync) == "notes.new") + 2
        return syncs[:end][-self.last_syncs :]

    def damage_row(self, key, *directories):
        """Changes one bit of a row's value in the files that have it."""
        value = self.history.rows[key].encode()
        paths = [path for directory in directories for path in self.victim.files(f"{directory}/*/*")]
        paths = [path for path in paths if value in path.read_bytes()]
        assert paths, f"no file has {key}"
        for path in paths:
            path.write_bytes(path.read_bytes().replace(value, bytes([value[0] ^ 4]) + value[1:]))


class LocalRepair(Repair):
    """The only voter rebuilds its state from its snapshot and its log."""

    images = 20
    expected = (r"rename state-\d+/tree",)
    controls = (r"state-\d+", r"state-\d+/tree.new/tables/\d+")

    def damage(self):
        for path in self.victim.files(TABLES):
            flip(path)

    def record(self):
        # A compaction can replace the copied tables before the test notices the end of the repair.
        history = super().record()
        events = iter(history.recording.events)
        for pattern in (*self.expected, "rename notes", r"sync_end \."):
            commit = next(event for event in events if re.fullmatch(pattern, describe(event)))
        history.backdate_repair(commit.position + 1)
        return history


class PeerRepair(Repair):
    """A voter's state, snapshot and stream are damaged."""

    images = 10
    peers = ("a", "b")
    expected = (r"rename state-\d+/tree", "write incoming/.*")

    def damage(self):
        tables = self.victim.files(TABLES) | self.victim.files("snapshots/files-*/tables/*")
        for path in {path.stat().st_ino: path for path in tables}.values():
            flip(path)
        flip(min(self.victim.files(SEGMENTS)))


class PartialRepair(Repair):
    """The other members provide the damaged parts. An interrupted repair must not need their snapshot either."""

    peers = ("a", "b")

    def restart(self):
        # A victim that cannot reach a member yet falls back to a snapshot.
        for node in self.nodes[:-1]:
            node.start()
        for node in self.nodes[:-1]:
            node.status()
        self.victim.start()
        self.victim.status()
        if self.history.latest.is_damaged:
            self.victim.await_repair()
            log = self.victim.log.read_text()
            assert "fetching a snapshot" not in log, f"the repair has downloaded a snapshot\n{log}"


class TableRepair(PartialRepair):
    """A block of a table is damaged, in the state and in the snapshots."""

    images, last_syncs = 10, 6
    expected = (r"link state-1/tree.new/tables/\d+", r"write state-1/tree/tables/\d+", "remove state")
    controls = (r"state-1/tree/tables/\d+", r"state-1/tree/v\d+")

    def populate(self, node):
        self.history.put(node, ROWS, 200)
        self.history.churn(node)

    def damage(self):
        self.damage_row(ROWS[250], "state/tree", "snapshots/files-*")


class BlobRepair(PartialRepair):
    """A large row is damaged. The repair writes the other rows of its blob file to a new one."""

    images, last_syncs = 6, 3
    expected = (r"write state-1/tree/blobs/\d+", r"remove state-1/tree/blobs/\d+", "remove state")
    controls = ("state-1/tree/blobs", r"state-1/tree/blobs/\d+")

    def populate(self, node):
        self.victim.await_scrub()
        self.history.put_blobs(node, "large")
        self.history.observe(self.victim)
        self.victim.verify()

    def damage(self):
        self.damage_row("large-2-3", "state/tree", "snapshots/files-*")


class SegmentRepair(PartialRepair):
    """A segment of a stream is damaged."""

    images, last_syncs = 4, 6
    expected = ("write incoming/segment", r"rename streams/.*\.segment")
    controls = ("incoming/segment", "streams/[^/]+")

    def damage(self):
        flip(min(self.victim.files(SEGMENTS)))


class AcceptedLoss(Repair):
    """The operator gives up the only voter's damaged events, and repeats the command if it was interrupted.

    A block of the state is damaged too. Its rows come from the snapshot, which the command then deletes.
    """

    images, last_syncs = 16, 14
    expected = (r"rename damaged/.*\.segment", r"rename streams/.*\.segment", "remove snapshots", "remove state")
    controls = ("damaged", "damaged/[^/]+", r"damaged/.*\.new")

    def populate(self, node):
        self.history.put(node, ROWS, 200)
        super().populate(node)

    def damage(self):
        self.damage_row(ROWS[250], "state/tree")
        self.segment = min(self.victim.files(SEGMENTS))
        flip(self.segment)
        self.damaged, self.repaired = self.segment.read_bytes(), None
        self.victim.start()
        assert self.victim.process.wait(TIMEOUT_SECONDS) == 1
        assert "--accept-lost-events" in self.victim.log.read_text()

    def restart(self):
        if self.history.latest.is_damaged:
            self.workspace.run("rebuild", "--accept-lost-events", f"--data={self.victim.data}")
            self.history.promise(is_damaged=False)
            self.victim.may_repair = False
        aside = [path.read_bytes() for path in self.victim.files("damaged/*/*.segment")]
        assert aside == [self.damaged], "the damaged segment was not kept"
        self.repaired = self.repaired or self.segment.read_bytes()
        assert self.segment.read_bytes() == self.repaired, "the interruption has changed the remaining events"
        super().restart()


class LogRepair(Repair):
    """A voter sets its log aside, and downloads all data."""

    images = 10
    peers = ("a", "b")
    expected = (r"rename log/damaged-\d+/\d+\.log",)
    controls = (r"log/committed(\.new)?",)

    def damage(self):
        with min(self.victim.files("log/*.log")).open("r+b") as segment:
            segment.seek(200)
            segment.write(b"damaged")


class Restore(Populated):
    """An interrupted restore is run again. Until then, a node must refuse the directory."""

    def act(self):
        self.restore()
        self.restart()
        self.write(self.victim)

    def restore(self):
        self.workspace.run("restore", f"--from={self.source}", f"--data={self.victim.data}")
        self.history.promise(is_restoring=False)

    def restart(self):
        if self.history.latest.is_restoring and not self.victim.files("identity"):
            if self.victim.files("*"):
                self.victim.start()
                with suppress(Exited):
                    self.victim.status()
                    raise AssertionError("a node started from an unfinished restore")
            self.restore()
        super().restart()

    def lose_source(self):
        self.kill(self.victim)
        shutil.rmtree(self.victim.data)
        self.history.promise(is_restoring=True, term=0)


class DirectoryRestore(Restore):
    images = 24
    expected = ("rename identity",)
    controls = (
        "state",
        r"state/\d+\.jnl",
        "state/version",
        "state/keyspaces",
        r"state/keyspaces/\d+",
        r"state/keyspaces/\d+/(tables|blobs)",
        r"state/keyspaces/\d+/(tables|blobs)/\d+",
        r"state/keyspaces/\d+/(v\d+|current|\.tmp\w+)",
    )

    def prepare(self):
        super().prepare()
        self.source = self.workspace.directory / "backup"
        self.workspace.run("backup", f"--to={self.source}", f"--at={self.victim.http}")
        self.lose_source()


class ContinuousRestore(Restore):
    images = 24
    expected = ("rename identity", "rename restoring/journal", "remove paused")
    controls = ("restoring", r"restoring/downloads/files-\w+/(tables/\d+|v\d+|current)")

    def prepare(self):
        self.source = (self.workspace.directory / "backup").as_uri()
        form_cluster(self.nodes, f"--backup-url={self.source}")
        self.populate(self.victim)
        self.workspace.run("backup", "snapshot", f"--at={self.victim.http}")
        self.write(self.victim)
        index = self.victim.status()["last"]
        self.victim.until("the upload of the log", lambda: self.victim.metric("backup_index") >= index)
        self.lose_source()
        self.history.promise(is_paused=True)

    def restart(self):
        super().restart()
        self.victim.status()
        is_paused = bool(self.victim.files("paused"))
        assert self.history.latest.is_paused in (is_paused, None), f"the pause has changed to {is_paused}"
        if is_paused:
            self.history.promise(is_paused=None)
            self.workspace.run("resume", f"--at={self.victim.http}")
        self.history.promise(is_paused=False)


@unittest.skipUnless(platform.machine() == "x86_64", "the recorder requires x86-64")
class PowerLoss(unittest.TestCase):
    def check(self, scenario):
        with Workspace() as workspace:
            scenario(workspace).run()

    def test_first_start_survives_power_loss(self):
        self.check(FirstStart)

    def test_checkpoint_survives_power_loss(self):
        self.check(Checkpoints)

    def test_blob_compaction_survives_power_loss(self):
        self.check(Blobs)

    def test_snapshot_survives_power_loss(self):
        self.check(Snapshots)

    def test_second_copy_survives_power_loss(self):
        self.check(SecondCopy)

    def test_erasure_survives_power_loss(self):
        self.check(Erasure)

    def test_installation_survives_power_loss(self):
        self.check(Installation)

    def test_local_repair_survives_power_loss(self):
        self.check(LocalRepair)

    def test_peer_repair_survives_power_loss(self):
        self.check(PeerRepair)

    def test_table_repair_survives_power_loss(self):
        self.check(TableRepair)

    def test_blob_repair_survives_power_loss(self):
        self.check(BlobRepair)

    def test_segment_repair_survives_power_loss(self):
        self.check(SegmentRepair)

    def test_accepted_loss_survives_power_loss(self):
        self.check(AcceptedLoss)

    def test_log_repair_survives_power_loss(self):
        self.check(LogRepair)

    def test_directory_restore_survives_power_loss(self):
        self.check(DirectoryRestore)

    def test_continuous_restore_survives_power_loss(self):
        self.check(ContinuousRestore)
