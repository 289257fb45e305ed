"""A Seachange cluster on loopback."""

import json
import os
import subprocess
import urllib.request
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from processes import until


class Node:
    def __init__(self, binary: Path, data: Path, flags: Sequence[str]) -> None:
        self.binary, self.data, self.flags = binary, data, flags
        self.addresses = dict.fromkeys(("http", "peer", "kafka"), "127.0.0.1:0")
        self.start()

    def start(self) -> None:
        """Starts the process. After a restart, the node has the same addresses."""
        command = [str(self.binary), "serve", "--json", "--until-stdin-ends", *self.flags]
        command += ["--name", self.data.name, "--data", str(self.data)]
        command += [f"--{port}={address}" for port, address in self.addresses.items()]
        log = self.data.with_suffix(".log")
        with open(log, "a") as errors:
            self.process = subprocess.Popen(
                command, env={}, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors
            )
        assert self.process.stdout
        if not (line := self.process.stdout.readline()):
            raise RuntimeError(f"the node did not start:\n{log.read_text()[-2000:]}")
        self.addresses = {port: json.loads(line)[port] for port in self.addresses}

    def stop(self, kill: bool = False) -> None:
        with self.process:
            if kill:
                self.process.kill()

    def run(self, *arguments: object) -> str:
        """Runs a CLI command against this node, and returns its output."""
        command = [str(self.binary), *map(str, arguments), "--at", self.addresses["http"]]
        done = subprocess.run(command, env={}, capture_output=True, text=True)
        if done.returncode:
            raise RuntimeError(f"{' '.join(command)} failed: {done.stderr}")
        return done.stdout

    def status(self) -> Any:
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f"http://{self.addresses['http']}/v1/status") as response:
            return json.load(response)

    def cpu_seconds(self) -> float:
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def resident_bytes(self, field: str = "VmRSS:") -> int:
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(status.partition(field)[2].split()[0]) * 1024


@contextmanager
def cluster(binary: Path, place: Path, count: int, flags: Sequence[str] = ()) -> Iterator[Node]:
    """Starts `count` voters in a new directory under `place`, and yields the leader."""
    nodes: list[Node] = []
    with TemporaryDirectory(dir=place) as directory:
        try:
            for number in range(count):
                join = ["--join", nodes[0].addresses["peer"]] if nodes else []
                nodes.append(Node(binary, Path(directory, f"node-{number}"), [*flags, *join]))
                until("a voter", lambda: sum(member["voter"] for member in nodes[0].status()["members"]) == len(nodes))
            leader = nodes[0].status()["leader"]
            yield next(node for node in nodes if node.status()["node"] == leader)
        finally:
            for node in nodes:
                node.stop(kill=True)
