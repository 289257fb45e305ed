"""Validates the Compose file with docker-compose, and runs its services as processes."""

import json
import os
import shutil
import subprocess
import unittest

import sandbox
from container import ENTRYPOINT, USER, Container, Mount
from sandbox import BINARY, REPOSITORY, WORK, Network, run, until
from workload import Client, Writer


class Service:
    def __init__(self, name: str, spec: dict) -> None:
        self.spec, self.network = spec, Network()
        (volume,) = spec["volumes"]
        # Docker gives a new named volume the owner of the image's directory.
        self.volume = WORK / "compose" / volume["source"]
        self.volume.mkdir(mode=0o700, parents=True)
        os.chown(self.volume, USER, USER)
        self.container = Container(name, self.network, [Mount(self.volume, volume["target"])], f"{USER}:{USER}", "")
        self.process: subprocess.Popen | None = None

    def start(self) -> None:
        self.process = self.container.start([ENTRYPOINT, *self.spec["command"]], self.spec["environment"])

    def stop(self) -> int:
        self.process.terminate()
        return self.process.wait()

    def wipe(self) -> None:
        for path in self.volume.iterdir():
            shutil.rmtree(path) if path.is_dir() else path.unlink()

    def is_healthy(self) -> bool:
        return self.container.succeeds(*self.spec["healthcheck"]["test"][1:])


class ComposeTest(unittest.TestCase):
    def setUp(self) -> None:
        sandbox.enter()
        file = REPOSITORY / "deploy/compose/compose.yaml"
        self.specs = json.loads(run("docker-compose", "--file", file, "config", "--format", "json"))["services"]

    def test_ports_are_published_on_loopback(self) -> None:
        ports = [(port["host_ip"], port["published"]) for spec in self.specs.values() for port in spec["ports"]]
        self.assertEqual(ports, [("127.0.0.1", "7070"), ("127.0.0.1", "7170"), ("127.0.0.1", "7270")])

    def test_image_has_the_binary_version(self) -> None:
        version = run(BINARY, "--version").split()[1]
        self.assertEqual({spec["image"] for spec in self.specs.values()}, {f"seachange:{version}"})

    def test_writes_survive_restart_and_volume_loss(self) -> None:
        services = {name: Service(name, spec) for name, spec in self.specs.items()}
        sandbox.publish((service.network.address, name) for name, service in services.items())
        first = services["node1"]

        def check() -> None:
            until("a healthy cluster", lambda: all(service.is_healthy() for service in services.values()))
            members = json.loads(first.container.exec("seachange", "members", "list", "--json"))["members"]
            self.assertEqual(sorted(member["name"] for member in members), ["node1", "node2", "node3"])
            self.assertEqual(writer.missing(), {})

        for service in reversed(services.values()):
            service.start()
            self.addCleanup(service.stop)
        writer = Writer(Client("localhost", lambda: [service.network.address for service in services.values()]))
        self.addCleanup(writer.stop)
        check()

        self.assertEqual([service.stop() for service in services.values()], [0, 0, 0])
        for service in services.values():
            service.start()
        check()

        first.stop()
        first.wipe()
        first.start()
        check()
