"""Gives each write an idempotency key, so that the cluster applies it once however often it is sent."""

import os
import threading
import time
from dataclasses import replace
from typing import Any, NamedTuple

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
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._lock = threading.Condition()
        self._unfinished: set[IdempotencyKey] = set()
        self._last: IdempotencyKey | None = None
        self._used = 0.0
        self._process = os.getpid()

    def open(self, deadline: float | None = None) -> int:
        return int(self._cluster.json(Request("POST", "/v1/sessions", Retry.ALWAYS), deadline)["session"])

    def write(self, request: Request, key: IdempotencyKey | None = None) -> Any:
        """Sends a write to a route that supports sessions, and returns the JSON response."""
        deadline = self._cluster.deadline()
        is_own = key is None
        key = key or self._next_key(deadline)
        headers = {"Seachange-Session": str(key.session), "Seachange-Sequence": str(key.sequence)}
        try:
            return self._cluster.json(replace(request, headers=request.headers | headers), deadline)
        except OutcomeUnknown as error:
            if error.code == "session_expired":
                self._discard(key.session)
            raise
        finally:
            if is_own:
                with self._lock:
                    self._unfinished.discard(key)
                    self._lock.notify_all()

    def _next_key(self, deadline: float) -> IdempotencyKey:
        if self._process != os.getpid():
            # A forked process would repeat its parent's sequence numbers, and receive its parent's replies.
            self._lock, self._last, self._process = threading.Condition(), None, os.getpid()
            self._unfinished = set()
        if not self._lock.acquire(timeout=max(deadline - time.monotonic(), 0)):
            raise Unavailable("unavailable", "no session could be opened in time")
        try:
            if not self._lock.wait_for(self._has_window, max(deadline - time.monotonic(), 0)):
                raise Unavailable("unavailable", "earlier writes did not finish in time")
            if self._last is None or time.monotonic() - self._used > IDLE_SECONDS_MAX:
                self._last = IdempotencyKey(self.open(deadline), 0)
            self._used = time.monotonic()
            self._last = IdempotencyKey(self._last.session, self._last.sequence + 1)
            self._unfinished.add(self._last)
            return self._last
        finally:
            self._lock.release()

    def _has_window(self) -> bool:
        if self._last is None:
            return True
        return IdempotencyKey(self._last.session, self._last.sequence + 1 - WINDOW) not in self._unfinished

    def _discard(self, session: int) -> None:
        with self._lock:
            if self._last is not None and self._last.session == session:
                self._last = None
