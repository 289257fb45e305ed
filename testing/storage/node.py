"""A node whose process may end at any time, which `harness.Cluster` treats as a failure."""

import json
import os
import re
import subprocess
import tempfile
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any, TypeVar

from harness import BINARY, until
from harness.cluster import ROOT, TIMEOUT_SECONDS
from harness.ports import reserved_address

T = TypeVar("T")

# Release 0.3.0, which `cargo xtask releases` provides.
LEVEL_3_BINARY = ROOT / "target/releases/aa32723/seachange"
LEVEL_4_BINARY = ROOT / "target/releases/bd3e794/seachange"
# The codes in crates/node/src/log_code.rs that a kill must not cause, and failures that have no code.
FAULTS = re.compile(
    r"(data|log|snapshot)_damaged|rebuild_started|entry_failed|task_restarted|history_conflict|panicked"
    r"|snapshot is unusable|cannot install the received snapshot"
)


class Exited(AssertionError):
    """The node's process ended during a wait."""


class Rejected(AssertionError):
    def __init__(self, path: str, status: int, body: bytes) -> None:
        super().__init__(f"{path}: {status} {body.decode()}")
        self.status = status
        self.code = json.loads(body).get("code")


class Workspace(ExitStack):
    """A temporary directory and its nodes. On exit, it kills the nodes and deletes the directory."""

    def __init__(self) -> None:
        super().__init__()
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory())).resolve()
        self.data = self.directory / "data"
        self.data.mkdir()
        self.nodes: list[Node] = []
        cache = os.environ.get("SEACHANGE_CODE_CACHE", str(ROOT / "target/wasm-code"))
        self.environment = {"HOME": str(self.directory), "PATH": os.environ["PATH"], "SEACHANGE_CODE_CACHE": cache}

    def compile(self, source: str) -> str:
        """Builds a C file of this suite, and returns the value for LD_PRELOAD."""
        library = str(self.directory / f"{source}.so")
        flags = ["-shared", "-fPIC", "-O1", "-Wall", "-U_FORTIFY_SOURCE", "-pthread"]
        subprocess.run(["cc", *flags, "-o", library, Path(__file__).with_name(source), "-ldl"], check=True)
        return library

    def run(self, *arguments: str) -> None:
        """Runs a CLI command that must succeed."""
        done = subprocess.run([BINARY, *arguments], env=self.environment, capture_output=True, timeout=TIMEOUT_SECONDS)
        assert done.returncode == 0, done


class Node:
    def __init__(self, workspace: Workspace, name: str, *flags: str) -> None:
        self.name = name
        self.data = workspace.data / name
        self.log = workspace.directory / f"{name}.log"
        self.http, self.peer = (workspace.enter_context(reserved_address()) for _ in range(2))
        self.process: subprocess.Popen[bytes] | None = None
        # Additional headers of every request.
        self.headers: dict[str, str] = {}
        self._environment = workspace.environment
        self._flags = [f"--name={name}", f"--data={self.data}", f"--http={self.http}", f"--peer={self.peer}", *flags]
        workspace.nodes.append(self)
        workspace.callback(self.kill)

    def start(self, *flags: str, command: Sequence[str] = (BINARY,), variables: Mapping[str, str] = {}) -> None:
        """Starts the process without waiting for it, after killing the previous one."""
        self.kill()
        arguments = [*command, "serve", "--until-stdin-ends", "--log-segment-bytes=8MiB", *self._flags, *flags]
        with self.log.open("a") as log:
            self.process = subprocess.Popen(
                arguments, env={**self._environment, **variables}, stdin=subprocess.PIPE, stdout=log, stderr=log
            )

    def kill(self) -> None:
        if self.process:
            with self.process:
                self.process.kill()

    def request(self, method: str, path: str, body: object = None) -> bytes:
        return self.send(method, path, None if body is None else json.dumps(body).encode(), "application/json")

    def send(self, method: str, path: str, body: bytes | None, media_type: str) -> bytes:
        with closing(HTTPConnection(self.http, timeout=TIMEOUT_SECONDS)) as connection:
            connection.request(method, path, body, {"Content-Type": media_type, **self.headers})
            response = connection.getresponse()
            if response.status >= 300:
                raise Rejected(path, response.status, response.read())
            return response.read()

    def call(self, method: str, path: str, body: object = None) -> Any:
        """Sends an idempotent request until the node is available, and returns the JSON response."""
        return json.loads(self.until(path, lambda: self.request(method, path, body)))

    def until(self, what: str, condition: Callable[[], T | None], interval: float = 0.01) -> T:
        """Polls a condition, which counts as false while the node is unavailable."""

        def attempt() -> T | None:
            assert self.process
            if (status := self.process.poll()) is not None:
                raise Exited(f"node {self.name} exited with status {status}")
            try:
                return condition()
            except Rejected as error:
                if error.status not in (503, 504) or error.code in ("disk_full", "disk_damaged"):
                    raise
            except (ConnectionError, HTTPException):
                pass
            return None

        try:
            return until(what, attempt, interval=interval)
        except AssertionError as error:
            if not hasattr(error, "__notes__"):
                error.add_note(self.log.read_text()[-4000:])
            raise

    def status(self) -> Any:
        return self.call("GET", "/v1/status")

    def metric(self, name: str) -> float:
        page = self.request("GET", "/metrics").decode()
        found = re.search(rf"^seachange_{re.escape(name)} (\S+)", page, re.MULTILINE)
        return float(found[1]) if found else 0

    def files(self, pattern: str) -> set[Path]:
        return set(self.data.glob(pattern))

    def await_scrub(self) -> None:
        """Waits for the integrity check at startup, whose checkpoint would otherwise race with the test."""
        self.until("the first scrub", lambda: self.metric('scans_total{result="ok"}'))

    def await_conversion(self) -> None:
        """Waits until the files of level 3 are deleted, apart from an empty lock. A new node starts with them too."""
        self.until("the conversion", lambda: {path.stem for path in self.files("state/*")} - {"lock"} == {"tree"})

    def verify(self) -> None:
        """Writes a checkpoint, checks all data on disk, and requires that the node has never repaired itself."""
        self.call("POST", "/v1/verify")
        faults = [line for line in self.log.read_text().splitlines() if FAULTS.search(line)]
        assert not faults, "\n".join(faults)

    def snapshot(self) -> None:
        self.call("POST", "/v1/snapshots")
