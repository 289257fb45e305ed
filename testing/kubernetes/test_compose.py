"""Validates the Compose file with docker-compose, and runs its services as processes."""

import json
import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

import sandbox
from container import ENTRYPOINT, USER, Container, Mount
from sandbox import BINARY, REPOSITORY, WORK, Network, run, until
from workload import Client, Writer

DATA = "/var/lib/seachange"
STORAGE = """
SEACHANGE_BACKUP_URL=file:///shared/backup
SEACHANGE_TIERING_URL=file:///shared/events
SEACHANGE_TIERING_KEY_FILE=/shared/tiering.key
"""


def mount(project: dict, volume: dict) -> Mount:
    if volume["type"] == "bind":
        return Mount(Path(volume["source"]), volume["target"])
    directory = WORK / "compose" / project["volumes"][volume["source"]]["name"]
    # Docker gives a new named volume the owner and the mode of the image's directory.
    owner, mode = {DATA: (USER, 0o700), "/tmp": (0, 0o1777)}.get(volume["target"], (0, 0o755))
    directory.mkdir(parents=True, exist_ok=True)
    directory.chmod(mode)
    os.chown(directory, owner, owner)
    return Mount(directory, volume["target"])


class Service:
    def __init__(self, name: str, project: dict) -> None:
        self.spec, self.network = project["services"][name], Network()
        mounts = [mount(project, volume) for volume in self.spec["volumes"]]
        (self.volume,) = [item.source for item in mounts if item.target == DATA]
        self.container = Container(name, self.network, mounts, f"{USER}:{USER}", "")
        self.process: subprocess.Popen | None = None

    def start(self) -> None:
        self.process = self.container.start([ENTRYPOINT, *self.spec["command"]], self.spec["environment"])

    def run(self, *arguments: str) -> None:
        """Runs the service to completion, like `docker compose run`."""
        self.container.environment = self.spec["environment"]
        self.container.exec(*self.spec["entrypoint"], *arguments)

    def seachange(self, *arguments: str) -> str:
        return self.container.exec("seachange", *arguments)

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
        # The copy is not affected by the developer's own .env and storage.env.
        self.directory = Path(tempfile.mkdtemp(prefix="project-", dir=WORK))
        self.file = shutil.copy(REPOSITORY / "deploy/compose/compose.yaml", self.directory)
        self.specs = self.project()["services"]

    def project(self, *flags: str) -> dict:
        return json.loads(run("docker-compose", "--file", self.file, *flags, "config", "--format", "json"))

    def set(self, **variables: str) -> None:
        with (self.directory / ".env").open("a") as file:
            file.writelines(f"{name}={value}\n" for name, value in variables.items())

    def up(self) -> tuple[dict[str, Service], Client]:
        project = self.project()
        services = {name: Service(name, project) for name in project["services"]}
        sandbox.publish((service.network.address, name) for name, service in services.items())
        for service in reversed(services.values()):
            service.start()
            self.addCleanup(service.stop)
        return services, Client("localhost", lambda: [service.network.address for service in services.values()])

    def test_ports_are_published_on_loopback(self) -> None:
        ports = [(port["host_ip"], port["published"]) for spec in self.specs.values() for port in spec["ports"]]
        self.assertEqual(ports, [("127.0.0.1", "7070"), ("127.0.0.1", "7170"), ("127.0.0.1", "7270")])

    def test_image_has_the_binary_version(self) -> None:
        version = run(BINARY, "--version").split()[1]
        self.assertEqual({spec["image"] for spec in self.specs.values()}, {f"seachange:{version}"})

    def test_writes_survive_restart_and_volume_loss(self) -> None:
        services, client = self.up()
        first = services["node1"]

        def check() -> None:
            until("a healthy cluster", lambda: all(service.is_healthy() for service in services.values()))
            members = json.loads(first.seachange("members", "list", "--json"))["members"]
            self.assertEqual(sorted(member["name"] for member in members), ["node1", "node2", "node3"])
            self.assertEqual(writer.missing(), {})

        writer = Writer(client)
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

    def test_temporary_volume_is_configurable(self) -> None:
        self.set(SEACHANGE_TMP="/mnt/scratch")
        for spec in self.project("--profile=restore")["services"].values():
            sources = {volume["target"]: volume["source"] for volume in spec["volumes"]}
            self.assertEqual(sources[spec["environment"]["TMPDIR"]], "/mnt/scratch")

    def test_restore_retains_the_old_volumes(self) -> None:
        shared = self.directory / "shared"
        shared.mkdir()
        run(BINARY, "backup", "key", "--out", shared / "tiering.key")
        run("chown", "--recursive", str(USER), shared)
        (self.directory / "storage.env").write_text(STORAGE)
        self.set(COMPOSE_PROJECT_NAME="old", SEACHANGE_SHARED="./shared")
        dry_run = Service("restore", self.project("--profile=restore"))
        old, client = self.up()
        writer = Writer(client)
        self.addCleanup(writer.stop)
        self.assertEqual(writer.missing(), {})
        client.offload_feed(old["node1"].seachange)
        writer.stop()
        event = client.first_event()
        index = max(client.metric(address, "applied_index") for address in client.addresses())
        until("the backup", lambda: any(client.metric(node, "backup_index") >= index for node in client.addresses()))
        old["node1"].seachange("backup", "verify", "--from=file:///shared/backup")
        dry_run.run("--from=file:///shared/backup", "--dry-run")
        for service in old.values():
            service.stop()

        self.set(COMPOSE_PROJECT_NAME="restored")
        Service("restore", self.project("--profile=restore")).run("--from=file:///shared/backup")
        new, client = self.up()
        self.assertEqual(client.first_event(), event)
        new["node1"].seachange("resume")
        for name, service in new.items():
            self.assertLessEqual(set(writer.acknowledged), client.stored(service.network.address))
            self.assertNotEqual(service.volume, old[name].volume)
        until("a healthy cluster", new["node1"].is_healthy)
