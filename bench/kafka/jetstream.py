"""Three NATS servers with a JetStream stream of three replicas, which syncs before it acknowledges."""

import json
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from load import Pipeline
from processes import connect, free_ports, running, until

STREAM = "bench"


def publisher(address: str, subject: str, payload: bytes) -> Pipeline:
    connection, inbox = connect(address), f"inbox.{os.urandom(4).hex()}"
    connection.sendall(f'CONNECT {{"verbose":false}}\r\nSUB {inbox} 1\r\n'.encode())

    def take_responses(received: bytearray) -> int:
        lines = received[: received.rfind(b"\n") + 1]
        del received[: len(lines)]
        if b'"error"' in lines or b"-ERR" in lines:
            raise RuntimeError(f"NATS rejected a message: {lines[:500]!r}")
        if b"PING" in lines:
            connection.sendall(b"PONG\r\n")
        return lines.count(b'"seq":')

    request = f"PUB {subject} {inbox} {len(payload)}\r\n".encode() + payload + b"\r\n"
    return Pipeline(connection, request, take_responses)


def create_stream(address: str) -> Any:
    """Creates the stream unless it exists. Returns its cluster information, or None if the servers are not ready."""
    config = {"name": STREAM, "subjects": [STREAM], "storage": "file", "num_replicas": 3}
    try:
        pipeline = publisher(address, f"$JS.API.STREAM.CREATE.{STREAM}", json.dumps(config).encode())
        with pipeline.connection as connection, connection.makefile("rb") as lines:
            connection.settimeout(2)
            pipeline.send(1)
            return next((json.loads(line).get("cluster") for line in lines if line.startswith(b"{")), None)
    except (ConnectionError, TimeoutError):
        return None


@contextmanager
def cluster(binary: Path, place: Path) -> Iterator[str]:
    """Yields the address of the stream's leader."""
    addresses = [f"127.0.0.1:{port}" for port in free_ports(6)]
    with TemporaryDirectory(dir=place) as directory, ExitStack() as servers:
        for number in range(3):
            config = {
                "server_name": f"n{number}",
                "listen": addresses[number],
                "jetstream": {"store_dir": f"{directory}/{number}", "sync_interval": "always"},
                "cluster": {
                    "name": "bench",
                    "listen": addresses[3 + number],
                    "routes": [f"nats://{address}" for address in addresses[3:]],
                },
            }
            path = Path(directory, f"{number}.conf")
            path.write_text(json.dumps(config))
            servers.enter_context(running([str(binary), "--config", str(path)], path.with_suffix(".log")))
        information: dict[str, Any] = {}

        def is_ready() -> bool:
            information.update(create_stream(addresses[0]) or {})
            return "leader" in information and len(information.get("replicas", [])) == 2

        until("the NATS stream", is_ready, 60)
        yield addresses[int(information["leader"].removeprefix("n"))]
