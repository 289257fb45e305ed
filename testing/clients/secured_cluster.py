"""Three nodes on loopback that require TLS and credentials, started from the binary in SEACHANGE."""

import json
import os
import ssl
import subprocess
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

BINARY = os.path.abspath(os.environ["SEACHANGE"])
NAMES = ("a", "b", "c")


def until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting for {what}")
        time.sleep(0.05)


class SecuredCluster:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.ca_file = directory / "certs/ca.crt"
        self.token_file = directory / "admin.token"
        self._nodes: dict[str, dict[str, str]] = {}
        self._processes: dict[str, subprocess.Popen[bytes]] = {}

    def start(self) -> None:
        self.run("cert", "create-ca")
        self.run("cert", "create-client", "ada")
        for name in NAMES:
            self.run("cert", "create-node", name, "--host", "127.0.0.1")
            self._start_node(name)
        until("three voters", lambda: sum(member["voter"] for member in self._status()["members"]) == len(NAMES))
        self.run("access", "bootstrap", "--data", "a", "--write", self.token_file, "--at", self._nodes["a"]["http"])
        self.run("role", "grant", "client", "ada")
        self.run("access", "require")

    def stop(self) -> None:
        for process in self._processes.values():
            with process:
                process.kill()

    def run(self, *arguments: object) -> str:
        """Runs the command line as the administrator."""
        environment = {}
        if self._nodes:
            environment = {"SEACHANGE_AT": ",".join(self.addresses()), "SEACHANGE_CA": str(self.ca_file)}
        if self.token_file.exists():
            environment["SEACHANGE_TOKEN_FILE"] = str(self.token_file)
        command = [BINARY, *map(str, arguments)]
        done = subprocess.run(command, cwd=self.directory, env=environment, capture_output=True, text=True)
        if done.returncode != 0:
            raise RuntimeError(f"{command} failed: {done.stdout}{done.stderr}")
        return done.stdout

    def addresses(self) -> list[str]:
        return [node["http"] for node in self._nodes.values()]

    def processes(self) -> dict[str, int]:
        """Returns the process id for each address."""
        return {self._nodes[name]["http"]: process.pid for name, process in self._processes.items()}

    def restart_killed(self) -> None:
        for name, process in list(self._processes.items()):
            if process.poll() is not None:
                with process:
                    self._start_node(name)
        until("a leader", lambda: self._status().get("leader") is not None)

    def _status(self) -> Any:
        headers = {"Authorization": f"Bearer {self.token_file.read_text().strip()}"} if self.token_file.exists() else {}
        request = urllib.request.Request(f"https://{self._nodes['a']['http']}/v1/status", headers=headers)
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.ca_file))
        with urllib.request.build_opener(urllib.request.ProxyHandler({}), tls).open(request, timeout=30) as response:
            return json.load(response)

    def _start_node(self, name: str) -> None:
        command = [BINARY, "serve", "--json", "--until-stdin-ends", "--name", name, "--data", name]
        command += ["--ca", str(self.ca_file), "--certificate", f"certs/{name}.crt"]
        for port in ("http", "peer"):
            command += [f"--{port}", self._nodes.get(name, {}).get(port, "127.0.0.1:0")]
        if name != "a":
            command += ["--join", self._nodes["a"]["peer"]]
        with open(self.directory / f"{name}.log", "a") as log:
            pipe = subprocess.PIPE
            process = subprocess.Popen(command, cwd=self.directory, stdin=pipe, stdout=pipe, stderr=log)
        self._processes[name] = process
        assert process.stdout is not None
        self._nodes[name] = json.loads(process.stdout.readline())
