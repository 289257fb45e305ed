"""Gives each write an idempotency key, so that the cluster applies it once however often it is sent."""

import os
import threading
import time
from collections.abc import Callable
from typing import Any, NamedTuple

from .batcher import Batcher, Command
from .cluster import Cluster
from .errors import OutcomeUnknown, Unavailable
from .wire import Request, Retry

# The cluster expires a session after 30 idle minutes.
IDLE_SECONDS_MAX = 20 * 60
# The most writes from the oldest unfinished one on. The cluster rejects a write that 4,096 later ones have overtaken.
WINDOW = 128


class IdempotencyKey(NamedTuple):
    """A session from `Client.open_session`, and a sequence number from 1 that no other write in it uses."""

    session: int
    sequence: int


class Session:
    def __init__(self, cluster: Cluster, is_batching: bool = True) -> None:
        self._is_batching = is_batching
        self._cluster = cluster
        self._lock = threading.Condition()
        self._current: Batcher | None = None
        # Writes get consecutive tickets. The set holds the session and the ticket of each unfinished write.
        self._tickets = 0
        self._unfinished: set[tuple[Batcher, int]] = set()
        self._used = 0.0
        self._process = os.getpid()

    def open(self, deadline: float | None = None) -> int:
        return int(self._cluster.json(Request("POST", "/v1/sessions", Retry.ALWAYS), deadline)["session"])

    def write(self, request: Request, key: IdempotencyKey | None = None) -> Any:
        """Sends a write to a route that supports sessions, and returns the JSON response."""
        if key is None:
            return self._in_window(lambda batcher, deadline: batcher.write(request, deadline))
        return self._cluster.json(request.in_session(key.session, key.sequence))

    def send(self, command: Command, key: IdempotencyKey | None = None) -> Any:
        """Like `write`, but the command can share a request with concurrent ones."""
        if key is None and self._is_batching and command.fits_in_batch():
            return self._in_window(lambda batcher, deadline: batcher.send(command, deadline))
        return self.write(command.single_request(), key)

    def _in_window(self, write: Callable[[Batcher, float], Any]) -> Any:
        deadline = self._cluster.deadline()
        batcher, ticket = self._enter(deadline)
        try:
            return write(batcher, deadline)
        except OutcomeUnknown as error:
            if error.code == "session_expired":
                self._discard(batcher)
            raise
        finally:
            with self._lock:
                self._unfinished.discard((batcher, ticket))
                self._lock.notify_all()

    def _enter(self, deadline: float) -> tuple[Batcher, int]:
        if self._process != os.getpid():
            # A forked process would repeat its parent's sequence numbers, and receive its parent's replies.
            self._lock, self._current, self._process = threading.Condition(), None, os.getpid()
            self._unfinished = set()
        if not self._lock.acquire(timeout=max(deadline - time.monotonic(), 0)):
            raise Unavailable("unavailable", "no session could be opened in time")
        try:
            if not self._lock.wait_for(self._has_window, max(deadline - time.monotonic(), 0)):
                raise Unavailable("unavailable", "earlier writes did not finish in time")
            if self._current is None or time.monotonic() - self._used > IDLE_SECONDS_MAX:
                self._current = Batcher(self._cluster, self.open(deadline))
            self._used = time.monotonic()
            self._tickets += 1
            self._unfinished.add((self._current, self._tickets))
            return self._current, self._tickets
        finally:
            self._lock.release()

    def _has_window(self) -> bool:
        return (self._current, self._tickets + 1 - WINDOW) not in self._unfinished

    def _discard(self, batcher: Batcher) -> None:
        with self._lock:
            if self._current is batcher:
                self._current = None
