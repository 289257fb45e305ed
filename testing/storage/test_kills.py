"""Kills a node at every file operation of a checkpoint, a snapshot, an installation and the conversion to level 4."""

import re
import unittest

from node import LEVEL_3_BINARY, Node, Workspace
from scenario import STRIDE, Scenario

TABLES, BLOBS = "state/tree/tables/*", "state/tree/blobs/*"
# The number of runs that triggers a compaction (crates/store/src/state/tree/policy.rs).
FAN_IN = 4
PURGE_EAGERLY = ("--snapshot-log-bytes=1KiB", "--log-keep-entries=0", "--replay-keep-bytes=0")


def form_cluster(voters, *flags):
    first, *others = voters
    first.start(*flags)
    first.await_conversion()
    for node in others:
        node.start(f"--join={first.peer}", *flags)
        node.await_conversion()
    first.until("the voters", lambda: sum(member["voter"] for member in first.status()["members"]) == len(voters))


class Checkpoint(Scenario):
    watched = ["state", "streams"]
    expected = [f"{kind} {TABLES}" for kind in ("create", "write", "sync", "unlink")]
    expected += ["create state/tree/v*", "sync state/tree/.tmp*", "sync state/tree/current", "unlink state/tree/v*"]

    def prepare(self):
        form_cluster([self.victim])
        # The number of runs of a new node varies. After its first compaction, all tables but one are unmerged runs.
        while self.victim.files("state/tree/tables/0"):
            self.checkpoint()
        self.victim.start()
        self.victim.await_scrub()
        self.compact()
        self.populate()
        self.compact()
        # The scrub at startup adds a run, and the checkpoint of the trial then triggers a compaction.
        for _ in range(FAN_IN - 2):
            self.checkpoint()

    def populate(self):
        self.model.churn(self.victim)

    def checkpoint(self):
        self.model.churn(self.victim)
        self.victim.verify()

    def compact(self):
        for _ in range(FAN_IN + 1 - len(self.victim.files(TABLES))):
            self.checkpoint()
        self.victim.until("the compaction", lambda: len(self.victim.files(TABLES)) == 1)

    def act(self):
        self.victim.await_scrub()
        inputs = self.victim.files(TABLES) | self.victim.files(BLOBS)
        self.model.churn(self.victim)
        self.armed_by.touch()
        self.victim.verify()
        self.model.churn(self.victim)
        self.await_deletion(inputs)


class BlobCheckpoint(Checkpoint):
    """The checkpoint writes a blob file, and the compaction relocates the live rows of an older one."""

    expected = Checkpoint.expected + [f"{kind} {BLOBS}" for kind in ("create", "write", "sync", "unlink")]

    def populate(self):
        # A quiet node reclaims space from 8 MiB of garbage.
        for part in range(3):
            self.model.put_blobs(self.victim, f"old-{part}")
        self.checkpoint()

    def act(self):
        self.victim.await_scrub()
        self.model.put_blobs(self.victim, "new")
        for part in range(3):
            self.model.delete(self.victim, [key for key in self.model.rows if key.startswith(f"old-{part}")][1:])
        super().act()


class CopiedSnapshot(Scenario):
    peers = []
    watched = ["snapshots"]
    replacement = ["rename snapshots/*.snapshot", "unlink snapshots/*.snapshot", "rmdir snapshots/files-*"]
    expected = [*replacement, "write snapshots/files-*/tables/*"]

    def prepare(self):
        form_cluster([self.victim, *(Node(self.workspace, name) for name in self.peers)])
        # The snapshot of the trial replaces the older of these.
        for _ in range(2):
            self.model.churn(self.victim)
            self.victim.snapshot()

    def act(self):
        self.victim.await_scrub()
        self.model.churn(self.victim)
        self.armed_by.touch()
        self.victim.snapshot()

    def resume(self):
        # The next snapshot could delete a damaged one before it is noticed.
        self.victim.verify()
        super().resume()
        self.victim.snapshot()
        listed, directories = self.victim.files("snapshots/*.snapshot"), self.victim.files("snapshots/files-*")
        assert len(listed) == len(directories) and not self.victim.files("snapshots/*.new"), (listed, directories)


class LinkedSnapshot(CopiedSnapshot):
    peers = ["a"]
    expected = [*CopiedSnapshot.replacement, "link snapshots/files-*/tables/*"]


class Installation(Scenario):
    """A learner returns after the leader has purged the entries that it needs."""

    watched = [""]
    expected = ["write incoming/parts/*", "link state-1/tree.new/tables/*", "rename state-1/tree", "rename notes"]
    expected += ["rename snapshots/files-*", "rename snapshots/*.snapshot", "rmdir state", "rmdir incoming"]

    def prepare(self):
        self.armed_by = self.victim.data / "incoming"
        leader = Node(self.workspace, "leader")
        form_cluster([leader])
        self.model.churn(leader)
        self.victim.start("--learner", f"--join={leader.peer}")
        self.victim.await_conversion()
        self.victim.snapshot()
        self.victim.kill()
        self.populate(leader)
        last = leader.status()["last"]
        leader.start(*PURGE_EAGERLY)

        def is_purged():
            self.model.put(leader, ["filler"], 100)
            return leader.metric("log_first_index") > last

        leader.until("the purge", is_purged)
        self.model.churn(leader)

    def populate(self, leader):
        self.model.churn(leader)

    def act(self):
        self.await_deletion({self.victim.data / "state", self.armed_by})
        self.victim.status()

    def resume(self):
        super().resume()
        self.victim.verify()
        states = self.victim.files("state*")
        assert len(states) == 1, f"an obsolete state was not deleted: {states}"


class BlobInstallation(Installation):
    """A blob file is downloaded in several chunks, so the restarted learner resumes a partial file."""

    watched = ["incoming/parts/", "state-1/tree.new/blobs"]
    expected = ["write incoming/parts/*", "link state-1/tree.new/blobs/*"]

    def populate(self, leader):
        leader.verify()
        self.model.put_blobs(leader, "large")
        leader.verify()

    def resume(self):
        super().resume()
        self.reused_bytes += map(int, re.findall(r"reused_bytes=(\d+)", self.victim.log.read_text()))

    def run(self):
        self.reused_bytes = []
        super().run()
        assert any(1 << 20 <= count < 4 << 20 for count in self.reused_bytes) or STRIDE > 1, self.reused_bytes


class Creation(Scenario):
    """The first start of a node."""

    watched = ["state/creating", "state/lock", "state/0.jnl", "state/version", "state/keyspaces/0"]
    expected = ["create state/version", "unlink state/creating"]

    def prepare(self):
        self.armed_by.touch()

    def act(self):
        self.victim.await_scrub()

    def check_rows(self):
        self.model.churn(self.victim)
        super().check_rows()


class Conversion(Scenario):
    watched = ["state", "identity", "notes"]
    expected = ["link state/tree.new/tables/*", "link state/tree.new/blobs/*", "rename state/tree", "rename identity"]
    expected += ["unlink state/*.jnl", "rmdir state/keyspaces"]

    def prepare(self):
        self.victim.start(command=[LEVEL_3_BINARY])
        self.victim.until("level 3", lambda: self.victim.status()["level"] == 3)
        for batch in range(3):
            self.model.churn(self.victim)
            self.model.put(self.victim, [f"large-{batch + number}" for number in range(5)], 4096)
            self.victim.snapshot()
        self.model.churn(self.victim)

    def act(self):
        self.victim.await_scrub()
        self.model.churn(self.victim)
        assert self.victim.status()["level"] == 3
        self.armed_by.touch()
        self.raise_level()
        self.model.churn(self.victim)
        self.victim.await_conversion()

    def resume(self):
        if self.victim.status()["level"] == 3:
            self.raise_level()
        super().resume()
        self.victim.await_conversion()
        self.model.check(self.victim)

    def raise_level(self):
        self.victim.until("support for level 4", lambda: self.victim.call("GET", "/v1/level").get("next"))
        self.victim.call("POST", "/v1/level/raise", {})


class Kills(unittest.TestCase):
    def check(self, scenario):
        with Workspace() as workspace:
            scenario(workspace).run()

    def test_checkpoint_survives_kills(self):
        self.check(Checkpoint)

    def test_blob_checkpoint_survives_kills(self):
        self.check(BlobCheckpoint)

    def test_copied_snapshot_survives_kills(self):
        self.check(CopiedSnapshot)

    def test_linked_snapshot_survives_kills(self):
        self.check(LinkedSnapshot)

    def test_installation_survives_kills(self):
        self.check(Installation)

    def test_blob_installation_survives_kills(self):
        self.check(BlobInstallation)

    def test_conversion_survives_kills(self):
        self.check(Conversion)

    def test_creation_survives_kills(self):
        self.check(Creation)
