"""Lets the feeds that a client follows share a connection, and gives each of them its own response.

A request to /v1/feeds cannot be changed. When a feed joins or leaves, the connection is therefore replaced, and the
other feeds resume after the last record that they have received. Their readers do not notice that.
"""

import json
import os
import re
import ssl
import sys
import threading
import time
from http.client import HTTPMessage
from typing import Any
from weakref import WeakSet

from . import wire
from .addresses import Address
from .layouts import VERSION_HEADER
from .transport import NoResponse, Response, Transport
from .wire import LINES, SILENCE_SECONDS_MAX, Request, Resume, Retry

# A node's limit per request.
FEEDS_MAX = 128
# The unread bytes at which a feed leaves the connection until its reader has caught up.
UNREAD_BYTES_MAX = 4 << 20
# How long an address without the route is not asked again. The node may be upgraded.
UNSUPPORTED_SECONDS = 60.0
# A reader evaluates these headers once, so it must start again if they change.
STABLE_HEADERS = (VERSION_HEADER.lower(), "seachange-stream-gaps-before")
RECORD = re.compile(rb'\{"feed":(\d+),"record":(.*)\}')


class SharedFeeds(Transport):
    def __init__(self, tls: ssl.SSLContext | None) -> None:
        super().__init__(tls)
        # The lock is reentrant, because the garbage collector can close a feed in a thread that holds it.
        self._feeds_lock = threading.RLock()
        self._feeds_process = os.getpid()
        self._groups: list[Group] = []
        self._unsupported_until: dict[Address, float] = {}
        # The feeds that an overloaded node has rejected. Each of their retries would interrupt the others.
        self._rejected: WeakSet[Resume] = WeakSet()

    def send(self, address: Address, request: Request, token: str | None, seconds: float) -> Response:
        started = time.monotonic()
        if request.resume is None or started < self._unsupported_until.get(address, 0):
            return super().send(address, request, token, seconds)
        if request.resume in self._rejected:
            response = super().send(address, request, token, seconds)
            if response.status == 200:
                self._rejected.discard(request.resume)
            return response
        if self._feeds_process != os.getpid():
            # A forked process lacks the threads of its parent's groups.
            self._feeds_lock, self._groups, self._feeds_process = threading.RLock(), [], os.getpid()
        with self._feeds_lock:
            self._groups = [group for group in self._groups if group.members]
            group = next((group for group in self._groups if group.admits(address, token)), None)
            if group is None:
                group = Group(self, self._feeds_lock, address, token)
                self._groups.append(group)
            member = Member(group, request.resume, request.headers.get(VERSION_HEADER))
            group.join(member, seconds)
        if member.await_head(seconds):
            if member.is_overloaded:
                self._rejected.add(request.resume)
            return member
        if group.is_unsupported:
            self._unsupported_until[address] = time.monotonic() + UNSUPPORTED_SECONDS
        # If the shared request has failed, this one also shows the cause.
        return super().send(address, request, token, max(started + seconds - time.monotonic(), 0.001))


class Group:
    """The feeds that have the same address and credentials. A thread reads their connection until all have ended."""

    def __init__(self, transport: Transport, lock: "threading.RLock", address: Address, token: str | None) -> None:
        self.lock = lock
        self.address = address
        self.is_unsupported = False
        # The oldest is first, so that a node's limits reject the newest.
        self.members: list[Member] = []
        self._transport = transport
        self._token = token
        self._seconds = 0.0
        self._changed = threading.Condition(lock)
        self._is_started = False
        # The feeds of the current connection, by their number.
        self._attached: list[Member] = []
        self._response: Response | None = None
        self._is_outdated = False

    def admits(self, address: Address, token: str | None) -> bool:
        return (address, token) == (self.address, self._token) and 0 < len(self.members) < FEEDS_MAX

    def join(self, member: "Member", seconds: float) -> None:
        if not self._is_started:
            threading.Thread(target=self._run, name="seachange-feeds", daemon=True).start()
        self._is_started, self._seconds = True, seconds
        self.members.append(member)
        self._reconnect()

    def leave(self, member: "Member") -> None:
        if member in self.members:
            self._remove(member, "closed")
            self._reconnect()

    def has_read(self, member: "Member") -> None:
        self._changed.notify()
        if member in self.members and member not in self._attached:
            self._reconnect()

    def _remove(self, member: "Member", failure: str | None) -> None:
        if member in self.members:
            self.members.remove(member)
            member.end(failure)

    def _reconnect(self) -> None:
        self._is_outdated = True
        self._changed.notify()
        if self._response is not None:
            self._response.interrupt()

    def _run(self) -> None:
        while True:
            with self.lock:
                self._attached = []
                self._changed.wait_for(lambda: not self.members or not all(it.is_full for it in self.members))
                if not self.members:
                    return
                self._is_outdated = False
                self._attached = [member for member in self.members if not member.is_full]
            try:
                self._connect()
            except Exception as error:
                with self.lock:
                    was_interrupted = self._response is not None and self._is_outdated
                    # Each reader retries, and reports the error if it persists.
                    while self.members and not was_interrupted:
                        self._remove(self.members[0], str(error))
            with self.lock:
                response, self._response = self._response, None
            if response is not None:
                response.close()

    def _connect(self) -> None:
        body = wire.encode({"feeds": [member.request() for member in self._attached]})
        request = Request("POST", "/v1/feeds", Retry.ALWAYS, body)
        response = self._transport.send(self.address, request, self._token, self._seconds)
        if response.status != 200 or response.headers.get_content_type() != LINES:
            response.close()
            self.is_unsupported = response.status < 500 and response.status != 401
            raise ConnectionError(f"the request for shared feeds has status {response.status}")
        with self.lock:
            self._response = response
        rest = b""
        while self._awaits_data():
            if not (chunk := response.chunk(SILENCE_SECONDS_MAX)):
                raise ConnectionError("the response ended early")
            *lines, rest = (rest + chunk).split(b"\n")
            with self.lock:
                for line in lines:
                    self._accept(line)

    def _awaits_data(self) -> bool:
        """Waits while all readers are behind. If only some are, the others continue on a new connection."""

        def fullness() -> set[bool]:
            return {member.is_full for member in self._attached if member in self.members}

        with self.lock:
            self._changed.wait_for(lambda: self._is_outdated or fullness() != {True})
            return not self._is_outdated and fullness() == {False}

    def _accept(self, line: bytes) -> None:
        record = RECORD.fullmatch(line)
        notice: dict[str, Any] = {"feed": int(record[1])} if record else json.loads(line)
        member = self._attached[notice["feed"]]
        if member not in self.members:
            return
        if "end" in notice:
            self._remove(member, None if notice["end"] == "complete" else "the feed was interrupted")
        elif "status" not in notice:
            member.push(record[2] if record else b"")
        elif not member.start(notice["status"], notice.get("headers", {})):
            self._remove(member, "the feed must be opened again")
        else:
            member.is_overloaded = notice["status"] == 429 or notice.get("problem", {}).get("code") == "overloaded"
            member.push(json.dumps(notice["problem"]).encode() if "problem" in notice else b"")
            if notice["status"] != 200:
                self._remove(member, None)


class Member(Response):
    """The response of one feed, which can span several connections. The group's lock protects it."""

    def __init__(self, group: Group, resume: Resume, version: str | None) -> None:
        self.address = group.address
        self.status = 0
        self.is_overloaded = False
        self.headers = HTTPMessage()
        self._group = group
        self._process = os.getpid()
        self._resume = resume
        self._version = version
        self._changed = threading.Condition(group.lock)
        self._unread = bytearray()
        self._last_record = b""
        self._has_ended = False
        self._failure: str | None = None

    @property
    def is_full(self) -> bool:
        return len(self._unread) > UNREAD_BYTES_MAX

    def request(self) -> dict[str, Any]:
        path = self._resume(json.loads(self._last_record) if self._last_record else None)
        return {"path": path, "app_version": None if self._version is None else int(self._version)}

    def start(self, status: int, headers: dict[str, str]) -> bool:
        """Returns false if the head does not continue the response that the reader has."""
        if not self.status:
            self.status = status
            for name, value in headers.items():
                self.headers[name] = value
        return status == self.status and all(headers.get(name) == self.headers.get(name) for name in STABLE_HEADERS)

    def push(self, record: bytes) -> None:
        """Appends a line, which is empty for a heartbeat."""
        self._unread += record + b"\n"
        self._last_record = record or self._last_record
        self._changed.notify()

    def end(self, failure: str | None) -> None:
        self._has_ended, self._failure = True, failure
        self._changed.notify()

    def await_head(self, seconds: float) -> bool:
        """Returns false if the feed needs its own request."""
        with self._changed:
            self._await_progress(seconds)
            return self.status != 0

    def read(self) -> bytes:
        return self.chunk(SILENCE_SECONDS_MAX)

    def chunk(self, seconds: float) -> bytes:
        with self._changed:
            self._await_progress(seconds)
            if not self._unread and self._failure is not None:
                raise NoResponse(self.address, self._failure)
            unread, self._unread = bytes(self._unread), bytearray()
            self._group.has_read(self)
            return unread

    def close(self) -> None:
        # The parent of a forked process still uses the connection. At exit, a stopped thread may hold the lock.
        if self._process == os.getpid() and not sys.is_finalizing():
            with self._changed:
                self._group.leave(self)

    def _await_progress(self, seconds: float) -> None:
        try:
            if not self._changed.wait_for(lambda: self._unread or self._has_ended, min(seconds, threading.TIMEOUT_MAX)):
                raise NoResponse(self.address, TimeoutError("timed out"))
        except BaseException:
            self.close()
            raise
