"""Sends one HTTP request to one address, and reuses connections. It never retries, and follows no redirects."""

import http.client
import json
import os
import socket
import ssl
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from .addresses import Address
from .wire import Request, Retry

# Proxies close idle connections after as little as 5 s. A write on such a connection would have an unknown outcome.
IDLE_SECONDS_MAX = 4.0
IDLE_CONNECTIONS_MAX = 32
CHUNK_BYTES = 64 << 10
NETWORK_ERRORS = (OSError, http.client.HTTPException)


class NoResponse(Exception):
    """A request got no usable response from a node. `cause` is the network error, if there was one."""

    def __init__(self, address: Address, cause: Exception | str, *, was_sent: bool = True) -> None:
        super().__init__(f"{address}: {cause}")
        self.was_sent = was_sent
        self.is_timeout = isinstance(cause, TimeoutError)
        self.is_untrusted = isinstance(cause, ssl.SSLCertVerificationError)


class Response:
    """A response whose body has not been read. Call `read`, `json` or `close` to release its connection."""

    def __init__(self, address: Address, connection: http.client.HTTPConnection, release: Callable[[], None]) -> None:
        self.address = address
        self._connection = connection
        # The connection forgets its socket if the response has `Connection: close`.
        self._socket: socket.socket = connection.sock
        self._release = release
        self._response = connection.getresponse()
        self.status = self._response.status
        self.headers = self._response.headers

    def read(self) -> bytes:
        try:
            body = self._response.read()
        except NETWORK_ERRORS as error:
            self.close()
            raise NoResponse(self.address, error) from error
        self._release()
        return body

    def json(self) -> Any:
        body = self.read()
        return None if self.status == 204 else self.parse(body)

    def parse(self, text: bytes) -> Any:
        try:
            return json.loads(text)
        except ValueError:
            raise NoResponse(self.address, f"the response with status {self.status} is not JSON") from None

    def line(self, deadline: float) -> bytes:
        """Returns the next line of the body, which is empty at the end."""
        try:
            seconds = max(deadline - time.monotonic(), 0.001)
            if not self._response.isclosed() and seconds < (self._socket.gettimeout() or 0):
                self._socket.settimeout(seconds)
            return self._response.readline()
        except NETWORK_ERRORS as error:
            raise NoResponse(self.address, error) from error

    def chunk(self, seconds: float) -> bytes:
        """Returns the next part of the body, which is empty at the end."""
        try:
            if not self._response.isclosed():
                self._socket.settimeout(seconds)
            return self._response.read1(CHUNK_BYTES)
        except NETWORK_ERRORS as error:
            raise NoResponse(self.address, error) from error

    def interrupt(self) -> None:
        """Ends another thread's read."""
        with suppress(OSError):
            # The method of a TLS socket would also discard the state that the other thread is using.
            socket.socket.shutdown(self._socket, socket.SHUT_RDWR)

    def close(self) -> None:
        self._response.close()
        self._connection.close()


class Transport:
    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self._tls = tls
        self._lock = threading.Lock()
        self._process = os.getpid()
        self._idle: dict[Address, list[tuple[float, http.client.HTTPConnection]]] = {}

    def send(self, address: Address, request: Request, token: str | None, seconds: float) -> Response:
        """Returns when the response's headers have arrived. `seconds` limits each wait for the network."""
        connection = self._take(address)
        if connection is not None and request.retry is Retry.NEVER:
            # Only a new connection shows reliably that a dead node did not receive the request. It replaces this one,
            # so that the pool does not grow.
            connection.close()
            connection = None
        connection = connection or self._connect(address, seconds)
        headers = dict(request.headers)
        if request.body is not None:
            headers["Content-Type"] = request.content_type
        if token is not None:
            headers["Authorization"] = f"Bearer {token}"
        try:
            connection.sock.settimeout(seconds)
            connection.request(request.method, address.prefix + request.path, request.body, headers)
            return Response(address, connection, lambda: self._keep(address, connection))
        except NETWORK_ERRORS as error:
            connection.close()
            raise NoResponse(address, error) from error

    def close(self) -> None:
        with self._lock:
            idle, self._idle = self._idle, {}
        for connections in idle.values():
            for _, connection in connections:
                connection.close()

    def _connect(self, address: Address, seconds: float) -> http.client.HTTPConnection:
        connection: http.client.HTTPConnection
        if address.is_tls:
            connection = http.client.HTTPSConnection(address.host, address.port, timeout=seconds, context=self._tls)
        else:
            connection = http.client.HTTPConnection(address.host, address.port, timeout=seconds)
        try:
            connection.connect()
        except NETWORK_ERRORS as error:
            connection.close()
            raise NoResponse(address, error, was_sent=False) from error
        return connection

    def _take(self, address: Address) -> http.client.HTTPConnection | None:
        if self._process != os.getpid():
            # The parent of a forked process still uses these connections.
            self.close()
            self._process = os.getpid()
        with self._lock:
            idle = self._idle.get(address, [])
            while idle:
                since, connection = idle.pop()
                if time.monotonic() - since < IDLE_SECONDS_MAX:
                    return connection
                connection.close()
        return None

    def _keep(self, address: Address, connection: http.client.HTTPConnection) -> None:
        with self._lock:
            idle = self._idle.setdefault(address, [])
            if connection.sock is not None and len(idle) < IDLE_CONNECTIONS_MAX:
                idle.append((time.monotonic(), connection))
            else:
                connection.close()
