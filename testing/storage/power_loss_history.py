"""What a cluster has promised to its client at each position of a recording."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import Any
from uuid import uuid4

from model import COLLECTION, Model, read_rows
from node import Node, Rejected
from power_loss_recording import Recording

FEED = "documents.rows.changes"


@dataclass
class State:
    rows: Mapping[str, str]
    # The end of the collection's feed.
    events: int

    @staticmethod
    def read(node: Node) -> "State":
        """Returns the node's own copy of everything that is committed."""
        try:
            index = node.call("GET", f"{COLLECTION}/documents?limit=1")["index"]
        except Rejected as error:
            if error.code != "unknown_table":
                raise
            return State({}, 0)
        node.until("the log to be applied", lambda: node.status()["applied"] >= index)
        return State(read_rows(node, "stale"), count_events(node))


def count_events(node: Node) -> int:
    return sum(stream["end"] for stream in node.call("GET", "/v1/streams")["streams"] if stream["name"] == FEED)


@dataclass(frozen=True)
class Promise:
    # The acknowledged state, followed by the result of a write whose outcome is unknown.
    states: tuple[State, ...] = (State({}, 0),)
    # A term that a quorum had reached when it acknowledged a write.
    term: int = 0
    # Whether the victim may need a repair, because the test has damaged it.
    is_damaged: bool = False
    # Whether the victim's directory is the target of a restore that has not reported its success.
    is_restoring: bool = False
    # Whether the restored cluster is paused. None means that the outcome of `seachange resume` is unknown.
    is_paused: bool | None = False


class History(Model):
    def __init__(self, recording: Recording, promise: Promise) -> None:
        super().__init__()
        self.recording, self.rows = recording, dict(promise.states[0].rows)
        self._promises = [(0, promise)]

    @property
    def latest(self) -> Promise:
        return self._promises[-1][1]

    def at(self, position: int) -> Promise:
        return next(promise for start, promise in reversed(self._promises) if start <= position)

    def completions(self) -> list[int]:
        """Returns the positions at which a repair or a restore was known to be complete."""
        return [
            position
            for (_, old), (position, new) in pairwise(self._promises)
            if old.is_damaged > new.is_damaged or old.is_restoring > new.is_restoring
        ]

    def promise(self, **changes: Any) -> None:
        self._promises.append((self.recording.position(), replace(self.latest, **changes)))

    def backdate_repair(self, position: int) -> None:
        """Declares that the victim has needed no repair since `position`."""
        earlier = [(start, promise) for start, promise in self._promises if start < position]
        later = [(position, self.at(position)), *self._promises[len(earlier) :]]
        self._promises = earlier + [(start, replace(promise, is_damaged=False)) for start, promise in later]

    def write(self, node: Node, changes: Mapping[str, str | None]) -> None:
        (before,) = self.latest.states
        after = State({key: value for key, value in {**before.rows, **changes}.items() if value is not None}, 0)
        term = node.status()["term"]
        self.promise(states=(before, after))
        # An election can cause a retry, which must not apply the changes again.
        node.headers = {"Idempotency-Key": str(uuid4())}
        try:
            super().write(node, changes)
        finally:
            node.headers = {}
        self.promise(states=(after,), term=term)
        after.events = count_events(node)

    def observe(self, node: Node) -> None:
        """Compares every row with the promise. The result of this read must survive later power losses."""
        found, acknowledged = State.read(node), self.latest.states[0]
        if found not in self.latest.states:
            keys = {*found.rows, *acknowledged.rows}
            wrong = sorted(key for key in keys if found.rows.get(key) != acknowledged.rows.get(key))
            raise AssertionError(
                f"node {node.name} has {len(wrong)} wrong rows, such as {wrong[:10]}, "
                f"and {found.events} of {acknowledged.events} events"
            )
        self.rows = dict(found.rows)
        self.promise(states=(found,))
