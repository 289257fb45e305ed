"""Repeats a storage operation, and kills the node at a different file operation each time."""

import copy
import os
import re
import shutil
import signal
import subprocess
import sys
from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path

from model import COLLECTION, Model
from node import Exited, Node, Workspace

FIRST = int(os.environ.get("KILL_FIRST", 1))
STRIDE = int(os.environ.get("KILL_STRIDE", 1))
# The number of trials for a kill point that the node does not reach, because its background work varies.
ATTEMPTS_MAX = 2


@dataclass(frozen=True)
class KillPoint:
    """An operation, identified among similar ones so that the interleaving with other threads rarely matters."""

    pattern: str
    occurrence: int

    @staticmethod
    def of_last(operations: list[str]) -> "KillPoint":
        pattern = re.sub(r"(?<=\.tmp)\w+|[0-9a-f]{16,}|\d+", "*", operations[-1])
        similar = [line for line in operations if fnmatchcase(line, pattern) and line.count("/") == pattern.count("/")]
        return KillPoint(pattern, len(similar))


class Scenario(ABC):
    # The prefixes of the paths in the data directory whose operations are kill points.
    watched: Sequence[str]
    # Patterns for "KIND PATH", each of which must match an operation.
    expected: Sequence[str]

    def __init__(self, workspace: Workspace) -> None:
        self.workspace = workspace
        self.victim = Node(workspace, "victim")
        self.model = Model()
        # Operations are counted once this path exists.
        self.armed_by = workspace.data / "armed"
        self._library = workspace.compile("kill_point.c")
        self._template = workspace.directory / "template"
        self._trace = workspace.directory / "trace"

    @abstractmethod
    def prepare(self) -> None:
        """Creates the data directories from which every trial starts."""

    @abstractmethod
    def act(self) -> None:
        """Triggers the storage operation, and waits for its end."""

    def resume(self) -> None:
        """Shows that the restarted node can continue."""
        self.model.put(self.victim, ["after-restart"], 100)

    def run(self) -> None:
        self.prepare()
        self._kill_all()
        self.workspace.data.rename(self._template)
        model = self.model
        operations = self._trial(model, KillPoint("", 0))
        self._require_expected(operations)
        kills, missed = [], []
        for number in range(FIRST, len(operations) + 1, STRIDE):
            point = KillPoint.of_last(operations[:number])
            try:
                is_hit = any("killed" in self._trial(model, point) for _ in range(ATTEMPTS_MAX))
            except AssertionError as error:
                error.add_note(f"KILL_FIRST={number} starts at or near {point}, after {self._operations()[-8:]}")
                raise
            if is_hit:
                kills.append(operations[number - 1])
            else:
                missed.append(point.pattern)
        print(f"{len(kills)} kills in {len(operations)} operations, not reached: {missed}", end=" ", file=sys.stderr)
        assert len(kills) > 3 * len(missed), "too few kill points were reached"
        if FIRST == STRIDE == 1:
            self._require_expected(kills)

    def _require_expected(self, operations: list[str]) -> None:
        for pattern in self.expected:
            assert any(fnmatchcase(line, pattern) for line in operations), f"no {pattern!r} in {operations}"

    def _trial(self, model: Model, point: KillPoint) -> list[str]:
        """Kills the node at `point`, or else at the end, and checks it. Returns the operations."""
        self.model = copy.deepcopy(model)
        self._start_from_template(point)
        try:
            try:
                self.act()
            except Exited:
                if "killed" not in self._operations():
                    raise
            self.victim.kill()
            assert self.victim.process and self.victim.process.returncode == -signal.SIGKILL
            self.victim.start()
            self.check_rows()
            self.resume()
            self.victim.verify()
        finally:
            self._kill_all()
        shutil.rmtree(self.workspace.data)
        return self._operations()

    def check_rows(self) -> None:
        """Reads the victim's own rows, once it has applied everything that is committed."""
        index = self.victim.call("GET", f"{COLLECTION}/documents?limit=1")["index"]
        self.victim.until("the log to be applied", lambda: self.victim.status()["applied"] >= index)
        self.model.check(self.victim, "stale")

    def _start_from_template(self, point: KillPoint) -> None:
        # Unlike shutil, cp preserves the hard links between the state and the snapshots.
        subprocess.run(["cp", "-a", "--sparse=always", self._template, self.workspace.data], check=True)
        self._trace.write_text("")
        variables = {
            "LD_PRELOAD": self._library,
            "KILL_ROOT": f"{self.victim.data}/",
            "KILL_PREFIXES": ":".join(self.watched),
            "KILL_ARMED_BY": str(self.armed_by),
            "KILL_PATTERN": point.pattern,
            "KILL_AT": str(point.occurrence),
            "KILL_TRACE": str(self._trace),
        }
        for node in self.workspace.nodes:
            node.log.write_text("")
            node.start(variables=variables if node is self.victim else {})

    def await_deletion(self, paths: set[Path]) -> None:
        assert paths
        self.victim.until(f"the deletion of {paths}", lambda: not any(path.exists() for path in paths))

    def _operations(self) -> list[str]:
        return self._trace.read_text().splitlines()

    def _kill_all(self) -> None:
        for node in self.workspace.nodes:
            node.kill()
