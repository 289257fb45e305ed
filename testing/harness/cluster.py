"""A cluster of real nodes on loopback."""

import json
import os
import subprocess
import tempfile
from contextlib import ExitStack, closing
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any, Self

from .polling import until
from .ports import reserved_address

ROOT = Path(__file__).resolve().parents[2]
APPS = ROOT / "apps"
BINARY = os.path.abspath(os.environ.get("SEACHANGE", ROOT / "target/debug/seachange"))
PORTS = ("http", "peer", "kafka")
TIMEOUT_SECONDS = 120


class Cluster:
    """A context manager, which kills the nodes and deletes their data on exit."""

    def __init__(self, binary: str = BINARY) -> None:
        self._resources = ExitStack()
        self.binary = binary
        self.directory = Path(self._resources.enter_context(tempfile.TemporaryDirectory()))
        # The addresses of each member, by the name of the port.
        self.nodes: dict[str, dict[str, str]] = {}
        self.standbys: set[str] = set()
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        # The credentials of the CLI and of status requests.
        self.token_file: Path | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with self._resources:
            for name in list(self.processes):
                self.stop(name, kill=True)

    def start(self, name: str, *flags: str, binary: str | None = None) -> None:
        """Starts a member, or restarts it on the same ports, and waits until the cluster has settled."""
        command = [binary or self.binary, "serve", "--json", "--until-stdin-ends", "--name", name, "--data", name]
        command += ["--log-segment-bytes", "8MiB", *flags]
        if "--standby" in flags:
            self.standbys.add(name)
        if name not in self.nodes:
            if self.processes:
                command += ["--join", self.nodes[next(iter(self.processes))]["peer"]]
            self.nodes[name] = {port: self._resources.enter_context(reserved_address()) for port in PORTS}
        command += [f"--{port}={address}" for port, address in self.nodes[name].items()]
        with open(self.directory / f"{name}.log", "a") as log:
            self.processes[name] = subprocess.Popen(
                command, cwd=self.directory, env=self._environment(), stdin=subprocess.PIPE, stdout=log, stderr=log
            )
        self.settled()

    def stop(self, name: str, kill: bool = False) -> None:
        with self.processes.pop(name) as process:
            try:
                if not kill:
                    # The node shuts down when its input ends.
                    process.communicate(timeout=TIMEOUT_SECONDS)
            finally:
                process.kill()

    def settled(self) -> str:
        """Waits until the running nodes agree on a running leader, the level and the voters, and have applied the log.

        Returns the leader's name.
        """
        target = None

        def leader() -> str | None:
            nonlocal target
            statuses = [self._status(name) for name in self.processes]
            if None in statuses or len({(status["leader"], status["level"]) for status in statuses}) != 1:
                return None
            for status in statuses:
                voters = {member["name"] for member in status["members"] if member["voter"]}
                if status["level"] == 0 or voters != set(self.nodes) - self.standbys:
                    return None
            if target is None:
                # The log now contains the final membership. The target is fixed, because clients may keep writing.
                target = max(status["last"] for status in statuses)
            if any(status["applied"] < target for status in statuses):
                return None
            return next((status["name"] for status in statuses if status["node"] == status["leader"]), None)

        return until(f"the nodes {list(self.processes)} to settle", leader)

    def leader(self) -> str:
        return self.settled()

    def addresses(self, port: str = "kafka") -> str:
        return ",".join(node[port] for node in self.nodes.values())

    def attempt(self, *arguments: object) -> subprocess.CompletedProcess[str]:
        """Runs the CLI in the cluster's directory."""
        command, variables = [self.binary, *map(str, arguments)], self._environment()
        variables |= {"SEACHANGE_AT": self.addresses("http"), "SEACHANGE_TIMEOUT": "60"}
        if self.token_file:
            variables["SEACHANGE_TOKEN_FILE"] = str(self.token_file)
        return subprocess.run(
            command, cwd=self.directory, env=variables, capture_output=True, text=True, timeout=TIMEOUT_SECONDS
        )

    def run(self, *arguments: object) -> str:
        """Runs a command that must succeed, and returns its output."""
        done = self.attempt(*arguments)
        assert done.returncode == 0, done
        return done.stdout.strip()

    def _environment(self) -> dict[str, str]:
        """Omits the developer's own settings and saved contexts."""
        cache = os.environ.get("SEACHANGE_CODE_CACHE", str(ROOT / "target/wasm-code"))
        return {"HOME": str(self.directory), "SEACHANGE_CODE_CACHE": cache}

    def _status(self, name: str) -> Any:
        """Returns None if the node does not serve yet, and fails if it has exited."""
        if (code := self.processes[name].poll()) is not None:
            log = (self.directory / f"{name}.log").read_text()
            raise AssertionError(f"node {name} exited with status {code}:\n{log[-4000:]}")
        headers = {"Authorization": f"Bearer {self.token_file.read_text().strip()}"} if self.token_file else {}
        with closing(HTTPConnection(self.nodes[name]["http"], timeout=10)) as connection:
            try:
                connection.request("GET", "/v1/status", headers=headers)
                response = connection.getresponse()
                return json.load(response) if response.status == 200 else None
            except (OSError, HTTPException):
                return None
