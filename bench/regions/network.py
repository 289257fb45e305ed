"""Two network namespaces with a delayed link between them, and a direct link from this process to each."""

import os
import subprocess
from contextlib import ExitStack
from pathlib import Path

from harness.polling import until

REGIONS = ("east", "west")


def client_address(region: str) -> str:
    return f"10.1.{REGIONS.index(region)}.2"


def peer_address(region: str) -> str:
    return f"10.2.0.{REGIONS.index(region) + 1}"


def namespace(pid: int) -> int:
    return os.stat(f"/proc/{pid}/ns/net").st_ino


class Network:
    """The kernel removes the namespaces when their last process exits."""

    def __init__(self, stack: ExitStack, directory: Path, round_trip_ms: int) -> None:
        if namespace(os.getpid()) == namespace(os.getppid()):
            raise SystemExit("This benchmark changes its network namespace. Run it with `cargo xtask regions`.")
        self.stack = stack
        self.holders = {region: self.start(["unshare", "--net", "cat"]).pid for region in REGIONS}
        for region in REGIONS:
            self.link_clients(region)
        self.link_regions(directory, round_trip_ms)

    def start(self, command: list[str], environment: dict[str, str] | None = None) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, env=environment)
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        return process

    def inside(self, region: str) -> list[str]:
        """Returns the prefix of a command that runs in a region."""
        return ["nsenter", f"--net=/proc/{self.holders[region]}/ns/net"]

    def ip(self, region: str | None, arguments: str) -> None:
        subprocess.run([*(self.inside(region) if region else []), "ip", *arguments.split()], check=True)

    def link_clients(self, region: str) -> None:
        holder, hub = self.holders[region], f"10.1.{REGIONS.index(region)}.1"
        until("a network namespace", lambda: namespace(holder) != namespace(os.getpid()))
        self.ip(None, f"link add name {region} type veth peer name clients netns {holder}")
        self.stack.callback(self.ip, None, f"link delete dev {region}")
        self.ip(None, f"address add {hub}/24 dev {region}")
        self.ip(None, f"link set dev {region} up")
        self.ip(region, f"address add {client_address(region)}/24 dev clients")
        self.ip(region, "link set dev clients up")
        self.ip(region, "link set dev lo up")

    def link_regions(self, directory: Path, round_trip_ms: int) -> None:
        # wirefilter takes only one side's URL as an argument. libvdeplug reads the other from this file.
        (directory / ".vdeplug").mkdir()
        (directory / ".vdeplug/default").write_text("tap://tap-east\n")
        command = ["wirefilter", "-d", str(round_trip_ms // 2), "-v", ":tap://tap-west"]
        self.start(command, {**os.environ, "HOME": str(directory)})
        until("wirefilter", lambda: all(f"tap-{it}" in Path("/proc/net/dev").read_text() for it in REGIONS))
        for region, other in (REGIONS, REGIONS[::-1]):
            self.ip(None, f"link set dev tap-{region} netns {self.holders[region]}")
            self.ip(region, f"address add {peer_address(region)}/24 dev tap-{region}")
            self.ip(region, f"link set dev tap-{region} txqueuelen 20000 up")
            self.ip(region, f"route add {client_address(other)} via {peer_address(other)}")

    def isolate(self, region: str) -> None:
        """Drops a region's packets silently, as after a power failure."""
        for other in REGIONS:
            if other != region:
                self.ip(region, f"route add blackhole {peer_address(other)}/32")
        self.ip(region, f"route add blackhole 10.1.{REGIONS.index(region)}.1/32")
