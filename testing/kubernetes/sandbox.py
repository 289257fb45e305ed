"""The isolated network in which the tests run. `cargo xtask kubernetes` creates its namespaces."""

import functools
import ipaddress
import os
import shutil
import subprocess
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import TypeVar

from harness import polling

T = TypeVar("T")

REPOSITORY = Path(__file__).resolve().parents[2]
WORK = REPOSITORY / "target/kubernetes"
# Containers mount this directory, so that the hosts file in it can be replaced atomically.
DNS = WORK / "dns"
BINARY = Path(os.environ.get("SEACHANGE", REPOSITORY / "target/debug/seachange"))
GATEWAY = "10.244.0.1"
# Generous, because the nodes may be unoptimized builds on a busy machine.
TIMEOUT_SECONDS = 300

_addresses = (str(ipaddress.ip_address(GATEWAY) + offset) for offset in range(1, 60_000))


class CommandError(Exception):
    """A command exited with a status other than 0."""


def run(*command: str | Path, stdin: str = "") -> str:
    """Runs a command and returns its standard output."""
    result = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise CommandError(f"{' '.join(map(str, command))}: {result.stdout}{result.stderr}")
    return result.stdout


def until(what: str, condition: Callable[[], T | None]) -> T:
    """Polls until the condition returns a true value, and returns that value."""
    return polling.until(f"{what}; the logs are in {WORK / 'logs'}", condition, TIMEOUT_SECONDS, interval=0.2)


@functools.cache
def enter() -> None:
    """Checks the isolation, and then creates the bridge, the hosts file and an empty working directory."""
    # As process 1 of a PID namespace, this process takes all others with it when it exits.
    if os.getpid() != 1 or run("ip", "route", "show", "table", "all").strip():
        raise RuntimeError("these tests require namespaces of their own: run them with `cargo xtask kubernetes`")
    shutil.rmtree(WORK, ignore_errors=True)
    for directory in (DNS, WORK / "logs"):
        directory.mkdir(parents=True)
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    publish([])
    shutil.copy(DNS / "hosts", WORK / "hosts")
    run("mount", "--bind", WORK / "hosts", "/etc/hosts")
    run("ip", "link", "set", "lo", "up")
    # Without a fixed MAC address, the bridge would change its address whenever a container is added or removed.
    run("ip", "link", "add", "name", "pods", "address", "02:00:00:00:00:01", "up", "type", "bridge")
    run("ip", "address", "add", f"{GATEWAY}/16", "dev", "pods")


def publish(records: Iterable[tuple[str, str]]) -> None:
    """Replaces the containers' hosts file with the given addresses and names."""
    lines = [f"{address} {name}\n" for address, name in [("127.0.0.1", "localhost"), *records]]
    (DNS / "hosts.new").write_text("".join(lines))
    (DNS / "hosts.new").replace(DNS / "hosts")


class Network:
    """A network namespace on the bridge, with an address that has not been used before."""

    def __init__(self) -> None:
        self.address = next(_addresses)
        self.name = self.address.replace(".", "-")
        run("ip", "netns", "add", self.name)
        run("ip", "link", "add", "name", self.name, "type", "veth", "peer", "name", "eth0", "netns", self.name)
        run("ip", "link", "set", self.name, "master", "pods", "up")
        commands = f"link set lo up\nlink set eth0 up\naddress add {self.address}/16 dev eth0\n"
        run("ip", "-netns", self.name, "-batch", "-", stdin=commands)

    def remove(self) -> None:
        run("ip", "link", "delete", self.name)
        run("ip", "netns", "delete", self.name)
