"""Loopback ports that stay reserved while their node is down."""

import socket
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def reserved_address() -> Iterator[str]:
    """Yields HOST:PORT.

    An accepted connection outlives its listener, and keeps the kernel from assigning the port to another socket. A node
    can still listen there, because it names the port and sets SO_REUSEADDR.
    """
    with socket.create_server(("127.0.0.1", 0)) as listener:
        host, port = listener.getsockname()
        with socket.create_connection((host, port)), listener.accept()[0]:
            listener.close()
            yield f"{host}:{port}"
