"""Measures three standbys in another region: their cost, their lag, a switchover and a promotion."""

import argparse
import json
import os
import statistics
import subprocess
import tempfile
import time
import urllib.request
from contextlib import ExitStack
from pathlib import Path
from typing import Any, NamedTuple

from harness.polling import until
from network import Network, client_address, peer_address

NAMES = {"east": "abc", "west": "def"}
# The nodes are reached directly, whatever proxy the environment names.
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def addresses(*regions: str) -> list[str]:
    return [f"{client_address(region)}:{7000 + number}" for region in regions for number in range(3)]


def get(address: str, path: str) -> Any:
    """Returns the response, or an empty object if the request fails."""
    try:
        with HTTP.open(f"http://{address}{path}", timeout=5) as response:
            return json.load(response)
    except OSError:
        return {}


def cpu_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


class Load(NamedTuple):
    rate: int
    leader_us_per_command: float
    commands_per_entry: float
    # Samples of the largest lag, in seconds.
    lags: list[float]


class Cluster:
    def __init__(self, stack: ExitStack, arguments: argparse.Namespace) -> None:
        self.binary: str = arguments.seachange
        self.rate: int = arguments.rate
        self.seconds: int = arguments.seconds
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.network = Network(stack, self.directory, arguments.round_trip_ms)
        self.pids: dict[str, int] = {}

    def start(self, region: str) -> None:
        for number, (name, http) in enumerate(zip(NAMES[region], addresses(region), strict=True)):
            flags = ["--name", name, "--data", str(self.directory / name), "--zone", region, "--insecure-network"]
            flags += ["--http", http, "--peer", f"{peer_address(region)}:{7100 + number}"]
            flags += ["--join", f"{peer_address('east')}:7100"] if self.pids else []
            flags += ["--standby"] if region == "west" else []
            command = [*self.network.inside(region), self.binary, "serve", *flags]
            self.pids[http] = self.network.start(command, {**os.environ, "SEACHANGE_LOG": "error"}).pid
            self.await_ready(http)

    def await_ready(self, address: str) -> None:
        until(f"{address} to be ready", lambda: get(address, "/readyz"))

    def command(self, at: list[str], *words: str) -> list[str]:
        return [self.binary, *words, "--json", "--at", ",".join(at)]

    def run(self, at: list[str], *words: str) -> Any:
        return json.loads(subprocess.run(self.command(at, *words), check=True, stdout=subprocess.PIPE).stdout)

    def load(self, at: list[str], seconds: int) -> subprocess.Popen[bytes]:
        command = self.command(at, "bench", "write", "--rate", str(self.rate), "--in-flight", "1024")
        command += ["--seconds", str(seconds)]
        return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)

    def leader(self) -> str:
        address: str = until("a leader", lambda: get(addresses("east")[0], "/v1/status").get("leader_http"))
        return address

    def steady_load(self) -> Load:
        leader = self.leader()
        load, lags = self.load([leader], self.seconds + 3), []
        time.sleep(3)
        committed = get(leader, "/v1/status")["committed"]
        before, started = cpu_seconds(self.pids[leader]), time.monotonic()
        while time.monotonic() - started < self.seconds:
            standbys = get(leader, "/v1/status").get("standby", {}).get("standbys", [])
            lags.append(max((standby["lag_ms"] / 1000 for standby in standbys), default=0))
            time.sleep(0.25)
        used, elapsed = cpu_seconds(self.pids[leader]) - before, time.monotonic() - started
        entries = get(leader, "/v1/status")["committed"] - committed
        rate = json.loads(load.communicate()[0])["per_second"]
        return Load(rate, used / elapsed / rate * 1e6, rate * elapsed / entries, lags)

    def switch(self, zone: str) -> tuple[float, int]:
        """Returns the longest pause of the writes in seconds, and the number of failed requests."""
        load = self.load(addresses("east", "west"), self.seconds + 5)
        time.sleep(3)
        self.run(addresses("east", "west"), "standby", "switch", "--zone", zone)
        if load.poll() is not None:
            raise SystemExit("The switchover outlasted the load. Pass more --seconds.")
        result = json.loads(load.communicate()[0])
        return result["longest_gap_ms"] / 1000, result["errors"]

    def promote(self) -> float:
        """Returns the seconds from the start of the command until a write has succeeded."""
        load = self.load(addresses("east"), 3600)
        time.sleep(3)
        self.network.isolate("east")
        load.kill()
        load.wait()
        time.sleep(2)
        started = time.monotonic()
        self.run(addresses("east", "west"), "standby", "promote", "--destroyed", "east")
        self.run(addresses("west"), "send", "bench", "put", '"0123456789abcdef0123"')
        return time.monotonic() - started


def measure(arguments: argparse.Namespace) -> dict[str, float]:
    with ExitStack() as stack:
        cluster = Cluster(stack, arguments)
        cluster.start("east")
        alone = cluster.steady_load()
        cluster.start("west")
        until("the standbys", lambda: get(cluster.leader(), "/v1/standby").get("can_take_over"), interval=0.5)
        loaded = cluster.steady_load()
        switches = [cluster.switch(zone) for zone in ("west", "east")]
        return {
            "commands per second": loaded.rate,
            "commands per entry without standbys": alone.commands_per_entry,
            "commands per entry with three": loaded.commands_per_entry,
            "leader CPU per command without standbys, us": alone.leader_us_per_command,
            "leader CPU per command with three, us": loaded.leader_us_per_command,
            "cost per standby, %": (loaded.leader_us_per_command / alone.leader_us_per_command - 1) / 3 * 100,
            "median lag, s": statistics.median(loaded.lags),
            "largest lag, s": max(loaded.lags),
            "longest pause in a switchover, s": max(pause for pause, _ in switches),
            "failed requests in switchovers": sum(errors for _, errors in switches),
            "promotion until the first write, s": cluster.promote(),
        }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seachange", required=True, help="the binary to measure")
    parser.add_argument("--rounds", type=int, default=3, help="number of clusters, each of which is measured once")
    parser.add_argument("--seconds", type=int, default=10, help="duration of each load")
    parser.add_argument("--rate", type=int, default=5000, help="commands per second")
    parser.add_argument("--round-trip-ms", type=int, default=80, help="round-trip time between the regions")
    arguments = parser.parse_args()
    rounds = [measure(arguments) for _ in range(arguments.rounds)]
    print(f"{'':46}{'minimum':>10}{'median':>10}{'maximum':>10}")
    for name in rounds[0]:
        values = [figures[name] for figures in rounds]
        print(f"{name:46}{min(values):10.2f}{statistics.median(values):10.2f}{max(values):10.2f}")


if __name__ == "__main__":
    main()
