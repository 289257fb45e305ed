"""Writes the first request of each API and version that each client sends to crates/kafka/tests/frames."""

import socket
import subprocess
import threading
from contextlib import suppress

from harness import APPS, Cluster
from programs import PROGRAMS, command


def carry(source: socket.socket, target: socket.socket, seen: dict) -> None:
    with suppress(OSError), source.makefile("rb") as frames:
        while length := frames.read(4):
            frame = length + frames.read(int.from_bytes(length))
            seen.setdefault(frame[4:8], frame)
            target.sendall(frame)


def proxy(listener: socket.socket, node: str, seen: dict) -> None:
    while True:
        client, server = listener.accept()[0], socket.create_connection(node.split(":"))
        for way in ((client, server, seen), (server, client, {})):
            threading.Thread(target=carry, args=way, daemon=True).start()


for name in PROGRAMS:
    listener, seen = socket.create_server(("127.0.0.1", 0)), {}
    address = f"127.0.0.1:{listener.getsockname()[1]}"
    with Cluster() as cluster:
        cluster.start("a", "--advertise-kafka", address)
        cluster.run("topic", "create", "t")
        threading.Thread(target=proxy, args=(listener, cluster.addresses(), seen), daemon=True).start()
        subprocess.run(command(name, address, "t"), input=b"key|" + b"value" * 100 + b"\n", check=True)
        # Long enough for a heartbeat and a commit.
        with suppress(subprocess.TimeoutExpired):
            subprocess.run(command(name, address, "t", "g"), stdout=subprocess.DEVNULL, timeout=12)
    (APPS.parent / f"crates/kafka/tests/frames/{name}.bin").write_bytes(b"".join(seen.values()))
