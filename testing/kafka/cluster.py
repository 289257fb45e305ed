"""Nodes of the binary that SEACHANGE names, on loopback, each with a port for Kafka's clients."""

import json
import os
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path

APPS = Path(__file__).resolve().parents[2] / "apps"
BINARY = os.path.abspath(os.environ["SEACHANGE"])
BINARY_BEFORE = os.path.abspath(os.environ.get("SEACHANGE_BEFORE", BINARY))


def until(what: str, is_so: Callable[[], object], seconds: int = 120) -> None:
    deadline = time.monotonic() + seconds
    while not is_so():
        assert time.monotonic() < deadline, f"waited in vain for {what}"
        time.sleep(0.02)


class Cluster:
    def __init__(self) -> None:
        self.directory = tempfile.TemporaryDirectory()
        self.place = Path(self.directory.name)
        self.nodes: dict[str, dict] = {}
        self.processes: dict[str, subprocess.Popen] = {}
        self.credentials: list[str] = []

    def __enter__(self) -> "Cluster":
        return self

    def __exit__(self, *_: object) -> None:
        for name in list(self.processes):
            self.stop(name, kill=True)
        self.directory.cleanup()

    def start(self, name: str, *flags: str, binary: str = BINARY) -> None:
        """A node that starts again has its ports of before."""
        command = [binary, "serve", "--json", "--until-stdin-ends", "--name", name, "--data", name, *flags]
        for port in ("http", "peer", "kafka"):
            command += [f"--{port}", self.nodes.get(name, {}).get(port, "127.0.0.1:0")]
        if name != "a":
            command += ["--join", self.nodes["a"]["peer"]]
        with open(self.place / f"{name}.log", "a") as log:
            process = subprocess.Popen(
                command, cwd=self.place, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log
            )
        self.processes[name] = process
        self.nodes[name] = json.loads(process.stdout.readline())
        until(f"node {name}", lambda: sum(member["voter"] for member in self.status()["members"]) == len(self.nodes))

    def stop(self, name: str, kill: bool = False) -> None:
        with self.processes.pop(name) as process:
            if kill:
                process.kill()

    def addresses(self, port: str = "kafka") -> str:
        return ",".join(node[port] for node in self.nodes.values())

    def attempt(self, *arguments: object) -> subprocess.CompletedProcess:
        command = [BINARY, *map(str, arguments), *self.credentials]
        return subprocess.run(
            command, cwd=self.place, env={"SEACHANGE_AT": self.addresses("http")}, capture_output=True, text=True
        )

    def run(self, *arguments: object) -> str:
        done = self.attempt(*arguments)
        assert done.returncode == 0, done
        return done.stdout.strip()

    def status(self) -> dict:
        with urllib.request.urlopen(f"http://{self.nodes[next(iter(self.processes))]['http']}/v1/status") as answer:
            return json.load(answer)

    def leader(self) -> str:
        status = self.status()
        return next(member["name"] for member in status["members"] if member["node"] == status["leader"])
