"""Numbers the writes of one session, and combines concurrent commands into batches.

A batch gets one attempt, and only its replies and refusals are final. Every other command is sent again singly with
the same sequence number, so errors, failover and timeouts are those of a single command. There is no background
thread: the caller of a batch's last command sends the batch, because its result arrives last.
"""

import math
import re
import threading
import time
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from . import wire
from .cluster import NOT_DEDUPLICATED, Attempts, Cluster
from .errors import Failed, OutcomeUnknown, Unavailable
from .transport import NoResponse, Response
from .wire import Request, Retry

# Commands are queued while this many requests are in flight.
REQUESTS_MAX = 4
# Limits the time in the queue, so that stalled requests do not block later commands.
QUEUE_SECONDS_MAX = 0.005
# Half of the session's window, so that the client prepares one batch while the cluster applies another.
COMMANDS_MAX = 64
PAYLOAD_BYTES_MAX = 8192
# How long a decision for or against batches is valid.
DECISION_SECONDS = 10.0
# A node counts a batch as one request, and releases its bytes at the first result. Batches would evade these quotas.
QUOTAS = ("principal-requests", "principal-bytes")
SETTINGS = Request("GET", "/v1/settings", Retry.ALWAYS)
NAME = re.compile("[a-z][a-z0-9_-]{0,63}")


class Command(NamedTuple):
    application: str
    name: str
    version: int
    payload: bytes
    is_json: bool

    def fits_in_batch(self) -> bool:
        """Returns whether a node treats the command in a batch as it treats a single one."""
        has_names = all(isinstance(name, str) and NAME.fullmatch(name) for name in (self.application, self.name))
        is_valid = has_names and type(self.version) is int and 0 <= self.version <= 0xFFFF
        # The single route has additional permission checks for `documents`.
        return is_valid and self.application != "documents" and self.is_json and len(self.payload) <= PAYLOAD_BYTES_MAX

    def single_request(self) -> Request:
        path = wire.path("apps", self.application, "commands", self.name) + wire.query({"version": self.version})
        content_type = "application/json" if self.is_json else "application/octet-stream"
        return Request("POST", path, Retry.IN_SESSION, self.payload, content_type)

    def line(self) -> bytes:
        # The payload must have the same bytes as in a single request, because the cluster compares them in a retry.
        return b'{"command":"%b","version":%d,"payload":%b}\n' % (self.name.encode(), self.version, self.payload)


@dataclass(eq=False)
class Call:
    command: Command
    token: str | None = field(repr=False)
    deadline: float
    # Set when the caller must continue: it has a group to send, or its batch has ended for it.
    resumed: threading.Event = field(default_factory=threading.Event)
    # 0 while the call is queued.
    sequence: int = 0
    # The calls that this caller sends, including its own. They count as one request.
    group: list["Call"] = field(default_factory=list)
    # Why the batch may have applied the command.
    doubt: str | None = None
    result: dict[str, Any] = field(default_factory=dict)
    # The caller was interrupted or timed out, so a batch that has not been sent yet must not be sent.
    has_left: bool = False


class Batcher:
    def __init__(self, cluster: Cluster, session: int) -> None:
        self._session = session
        self._cluster = cluster
        self._lock = threading.Lock()
        self._sequence = 0
        self._requests = 0
        self._queue: list[Call] = []
        # Threads share these two without a lock. A race costs one more read of the settings.
        self._allowed_until = self._suspended_until = -math.inf

    def write(self, request: Request, deadline: float) -> Any:
        """Sends a write in its own request."""
        with self._lock:
            self._sequence = sequence = self._sequence + 1
        return self._cluster.json(request.in_session(self._session, sequence), deadline)

    def send(self, command: Command, deadline: float) -> Any:
        """Sends a command for which `fits_in_batch` is true."""
        if time.monotonic() < self._suspended_until:
            return self.write(command.single_request(), deadline)
        # A token function can depend on its caller's thread.
        call = Call(command, self._cluster.token(), deadline)
        try:
            self._wait(call)
            if len(call.group) == 1:
                return self._send_singly(call, Attempts(token=call.token))
            if call.group:
                self._send_batch(call.group)
        finally:
            self._leave(call)
        if call.result.get("outcome") in ("applied", "refused"):
            return call.result
        return self._send_singly(call, Attempts(doubt=call.doubt))

    def _wait(self, call: Call) -> None:
        with self._lock:
            self._queue.append(call)
            if self._requests < REQUESTS_MAX:
                self._flush()
        if call.resumed.wait(QUEUE_SECONDS_MAX):
            return
        with self._lock:
            if not call.sequence:
                self._flush()
        call.resumed.wait(min(call.deadline - time.monotonic(), threading.TIMEOUT_MAX))

    def _leave(self, call: Call) -> None:
        with self._lock:
            call.has_left = True
            if call in self._queue:
                self._queue.remove(call)
            group, call.group = call.group, []
            for member in group:
                member.resumed.set()
            if group:
                self._requests -= 1
                if self._requests < REQUESTS_MAX:
                    self._flush()

    def _flush(self) -> None:
        """Splits the queue into groups that can share a request. The caller holds the lock."""
        queue, self._queue = self._queue, []
        compatible: dict[tuple[str, str | None], list[Call]] = {}
        for call in queue:
            compatible.setdefault((call.command.application, call.token), []).append(call)
        for calls in compatible.values():
            # Sequence numbers are assigned this late because those of a batch must be consecutive.
            for call in calls:
                self._sequence = call.sequence = self._sequence + 1
            for start in range(0, len(calls), COMMANDS_MAX):
                group = calls[start : start + COMMANDS_MAX]
                self._requests += 1
                group[-1].group = group
                group[-1].resumed.set()

    def _send_singly(self, call: Call, attempts: Attempts) -> Any:
        request = call.command.single_request().in_session(self._session, call.sequence)
        try:
            return self._cluster.json(request, call.deadline, attempts)
        except (OutcomeUnknown, Unavailable) as error:
            result = call.result
            if "index" not in result or result.get("code") in (None, error.code, *NOT_DEDUPLICATED):
                raise
            # The second request was only meant to fetch the complete error of a failure that the session has stored.
            problem = {name: result.get(name, "") for name in ("code", "detail", "index")}
            raise Failed(problem["code"], problem["detail"], problem) from None

    def _send_batch(self, group: list[Call]) -> None:
        first, deadline = group[0], min(call.deadline for call in group)
        attempts = Attempts(token=first.token, is_last=True)
        if not self._is_allowed(attempts, deadline):
            return
        with self._lock:
            if any(call.has_left for call in group):
                return
            for call in group:
                call.doubt = "the batch that contained the command got no result"
        path = wire.path("apps", first.command.application, "commands")
        body = b"".join(call.command.line() for call in group)
        request = Request("POST", path, Retry.IN_SESSION, body, "application/x-ndjson")
        request = request.in_session(self._session, first.sequence)
        try:
            self._cluster.call(request, lambda response: _read(response, group, deadline), deadline, attempts)
        except Failed as error:
            self._suspend_if_rejected(error)
            for call in group:
                call.doubt = None
        except Exception:
            # For example, one reply is nested too deeply to parse. The single requests give each caller its own error.
            return

    def _is_allowed(self, attempts: Attempts, deadline: float) -> bool:
        """Returns whether the cluster is known to have none of the `QUOTAS`."""
        if time.monotonic() < self._suspended_until:
            return False
        if time.monotonic() < self._allowed_until:
            return True
        try:
            settings = self._cluster.json(SETTINGS, deadline, attempts)["settings"]
            has_quota = any(setting["name"] in QUOTAS and setting["value"] for setting in settings)
        except (Failed, KeyError, TypeError) as error:
            self._suspend_if_rejected(error)
            return False
        if has_quota:
            self._suspended_until = time.monotonic() + DECISION_SECONDS
        else:
            self._allowed_until = time.monotonic() + DECISION_SECONDS
        return not has_quota

    def _suspend_if_rejected(self, error: Exception) -> None:
        """Avoids a wasted request per batch if, for example, a proxy blocks the route."""
        if not isinstance(error, Unavailable):
            self._suspended_until = time.monotonic() + DECISION_SECONDS


def _read(response: Response, group: list[Call], deadline: float) -> None:
    """Passes each result to its caller as soon as it arrives."""
    try:
        for number, call in enumerate(group, 1):
            result = response.parse(response.line(deadline))
            if not isinstance(result, dict) or result.get("line") != number:
                raise NoResponse(response.address, "the response is not the result of a batch")
            call.result = result
            # The node retries after a leader failure, so only a failure in the log shows that nothing was applied.
            if "index" in result and result.get("outcome") == "failed":
                call.doubt = None
            call.resumed.set()
    except BaseException:
        response.close()
        raise
    response.read()
