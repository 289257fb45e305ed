"""Records a workload once, and then starts its nodes on the disks that power losses would have left."""

import itertools
import os
import random
import re
import shlex
import shutil
import sys
import tempfile
from abc import ABC, abstractmethod
from pathlib import Path
from typing import cast

from harness.cluster import ROOT
from node import Node, Workspace
from power_loss_disk import Image, Loss
from power_loss_history import History, Promise
from power_loss_node import StrictNode
from power_loss_recording import Event, Recording

SCALE = float(os.environ.get("POWER_LOSS_SCALE", 1))
SEED = int(os.environ.get("POWER_LOSS_SEED", random.randrange(10**6)))
LOSSES = (Loss.ALL, Loss.RANDOM, Loss.CONTENTS, Loss.RANDOM)
# One of this many recoveries is interrupted by a second power loss.
SECOND_LOSS_STRIDE = 3
# The numbers of syncs between the first omitted sync and the power losses that a control tries first.
CONTROL_DISTANCES = (32, 16, 8, 4, 2, 1, 0)
VICTIM = "victim"
FAILURES = ROOT / "target/power-loss"


def path_of(event: Event) -> str:
    """Returns the path relative to the victim's data directory."""
    return os.path.relpath(event.path, VICTIM)


def describe(event: Event) -> str:
    return f"{event.kind.name.lower()} {path_of(event)}"


def victim_syncs(recording: Recording) -> list[Event]:
    return [sync for sync in recording.syncs() if sync.path.parts[:1] in ((), (VICTIM,))]


def kind_of(sync: Event) -> str:
    return re.sub(r"(?<=\.tmp)\w+|[0-9a-f]{16,}|\d+", "*", path_of(sync))


class Scenario(ABC):
    # The number of first power losses at random syncs.
    images: int
    # The names of the nodes besides the victim. All nodes lose power together, during one of the victim's syncs.
    peers: tuple[str, ...] = ()
    # Regular expressions for "KIND PATH", each of which must match an event of the victim.
    expected: tuple[str, ...]
    # Regular expressions for paths of the victim. A check must fail without the syncs of each.
    controls: tuple[str, ...] = ()

    def __init__(self, workspace: Workspace) -> None:
        self.workspace = workspace
        self.nodes = [StrictNode(workspace, name) for name in (*self.peers, VICTIM)]
        self.victim = self.nodes[-1]
        self._library = workspace.compile("power_loss_recorder.c")
        self._rng = random.Random(SEED)
        self._passed = 0
        # The positions at which the loss of all unsynced changes has passed as the counterpart of a control.
        self._counterparts: set[int] = set()

    def prepare(self) -> None:  # noqa: B027
        """Creates the data directories. They are durable before `act` begins."""

    @abstractmethod
    def act(self) -> None:
        """Runs the workload that power losses interrupt."""

    def alter(self, image: Image, promise: Promise) -> None:  # noqa: B027
        """Adds a further fault to the disk that a power loss has left."""

    def restart(self) -> None:
        """Does what an operator does after a power loss."""
        for node in self.nodes:
            node.start()

    def critical_syncs(self, history: History) -> list[Event]:
        """Returns the syncs that every run interrupts, in addition to a random choice."""
        return []

    def kill(self, *nodes: Node) -> None:
        with self.history.recording.paused():
            for node in nodes:
                node.kill()

    def run(self) -> None:
        history = self.record()
        syncs = self._choose(history.recording, round(self.images * SCALE), "|".join(self.controls))
        syncs += self.critical_syncs(history)
        points = {sync.position: f"during the sync of {sync.path}" for sync in syncs}
        points[history.recording.end] = "at the end"
        disks = history.recording.replay(sorted(points))
        for number, (position, disk) in enumerate(zip(sorted(points), disks, strict=True)):
            loss = LOSSES[(number + SEED) % len(LOSSES)]
            story = f"A power loss {points[position]} lost {loss.value}."
            self._require_recovery(disk.image(loss, self._rng), history.at(position), story)
            if number % SECOND_LOSS_STRIDE == 0:
                self._interrupt_recovery(story)
        print(f"{self._passed} images, {len(set(map(kind_of, syncs)))} kinds of syncs, seed {SEED}", file=sys.stderr)
        for pattern in self.controls:
            print(f"  without the syncs of {pattern}: {self.control(history, pattern)}", file=sys.stderr)

    def record(self) -> History:
        self._begin(Promise())
        try:
            self.prepare()
            self.kill(*self.nodes)
            self._begin(self.history.latest)
            self.act()
            for node in self.nodes:
                node.require_no_faults()
        finally:
            self.kill(*self.nodes)
        self.history.recording.finish()
        events = set(map(describe, self.history.recording.events))
        for pattern in self.expected:
            assert any(re.fullmatch(pattern, event) for event in events), f"the workload did not cause {pattern!r}"
        return self.history

    def control(self, history: History, pattern: str) -> str:
        """Returns the first failure without the syncs of some paths. With them, the same power loss must pass."""
        recording, syncs = history.recording, history.recording.syncs()
        omitted = [sync.position for sync in syncs if re.fullmatch(pattern, path_of(sync))]
        assert omitted, f"no sync matches {pattern!r}"
        # The node may later delete or rewrite the files, so the end alone is not enough.
        later = [sync.position for sync in syncs if sync.position > omitted[0]]
        likely = [recording.end, *history.completions()]
        likely += [later[distance] for distance in CONTROL_DISTANCES if distance < len(later)]
        for position in dict.fromkeys([*likely, *self._rng.sample(later, len(later))]):
            disks = (next(recording.replay([position], without)) for without in ((), omitted))
            complete, image = (disk.image(Loss.ALL, self._rng) for disk in disks)
            if image.paths == complete.paths:
                continue
            try:
                self._recover(image, history.at(position))
            except AssertionError as error:
                if position not in self._counterparts:
                    self._require_recovery(complete, history.at(position), f"A power loss lost {Loss.ALL.value}.")
                    self._counterparts.add(position)
                message = str(error).splitlines()[0].replace(f"{self.victim.data}/", "")
                return re.sub(r".*(reason|error|why|stderr)=", "", message)[:120]
        raise AssertionError(f"no check failed without the syncs of {pattern!r}")

    def _choose(self, recording: Recording, count: int, subject: str = "") -> list[Event]:
        """Takes turns among the kinds of syncs, beginning with the paths that match `subject`.

        Just before the end of a sync, the most changes can be lost and the most writes have been acknowledged.
        """
        syncs = victim_syncs(recording)
        self._rng.shuffle(syncs)
        kinds: dict[str, list[Event]] = {}
        for sync in syncs:
            kinds.setdefault(kind_of(sync), []).append(sync)
        queues = self._rng.sample(list(kinds.values()), len(kinds))
        queues.sort(key=lambda queue: not re.fullmatch(subject, path_of(queue[0])))
        return [sync for turn in itertools.zip_longest(*queues) for sync in turn if sync][:count]

    def _interrupt_recovery(self, story: str) -> None:
        recovery, loss = self.history, self._rng.choice(LOSSES)
        (sync,) = self._choose(recovery.recording, 1)
        image = next(recovery.recording.replay([sync.position])).image(loss, self._rng)
        story += f" During the recovery, a second one during the sync of {sync.path} lost {loss.value}."
        self._require_recovery(image, recovery.at(sync.position), story)

    def _require_recovery(self, image: Image, promise: Promise, story: str) -> None:
        try:
            self._recover(image, promise)
        except Exception as error:
            error.add_note(f"{story}\nLost changes: {image.lost}\n{self._save(image)}")
            raise
        self.history.recording.finish()
        self._passed += 1

    def _recover(self, image: Image, promise: Promise) -> None:
        self.alter(image, promise)
        shutil.rmtree(self.workspace.data)
        image.write(self.workspace.data)
        self._begin(promise)
        try:
            self._check_metadata(promise)
            self.restart()
            if promise.is_damaged:
                self.victim.await_repair()
                self.history.promise(is_damaged=False)
            for node in self.nodes:
                self.history.observe(node)
            self.history.put(self.victim, [f"after-loss-{len(self.history.rows)}"], 100)
            for node in self.nodes:
                node.verify()
        finally:
            self.kill(*self.nodes)

    def _check_metadata(self, promise: Promise) -> None:
        """Checks the files whose loss a node would not report, and that no row depends on."""
        for name in ("owner.secret", "log/terms"):
            assert all(path.stat().st_size for path in self.victim.files(name)), f"{name} is empty"
        terms = sorted(node.voted_term() for node in self.nodes)
        assert terms[(len(terms) - 1) // 2] >= promise.term, f"the votes have the terms {terms}, not {promise.term}"

    def _begin(self, promise: Promise) -> None:
        recording = Recording(self.workspace.data, self.workspace.directory / "recording", self._library)
        self.workspace.environment.update(recording.variables)
        self.history = History(recording, promise)
        self.victim.may_repair = promise.is_damaged
        for node in self.nodes:
            node.log.write_text("")

    def _save(self, image: Image) -> str:
        """Saves the disk, because the timing of another recording would differ. Returns instructions for its use."""
        FAILURES.mkdir(parents=True, exist_ok=True)
        saved = Path(tempfile.mkdtemp(prefix=f"{type(self).__name__}-", dir=FAILURES))
        ignored = shutil.ignore_patterns("data", "recording", "*.so")
        shutil.copytree(self.workspace.directory, saved, ignore=ignored, dirs_exist_ok=True)
        image.write(saved / "data")
        lines = [f"POWER_LOSS_SEED={SEED} POWER_LOSS_SCALE={SCALE:g}. {saved} has the logs and the image, for:"]
        commands = [shlex.join(cast(list[str], node.process.args)) for node in self.nodes if node.process]
        return "\n".join(lines + commands).replace(str(self.workspace.directory), str(saved))
