"""Runs the frozen programs in releases/ against current nodes. If one fails, fix the product and not the program."""

import shutil
import subprocess
import sys
import unittest
from pathlib import Path

from harness import APPS
from secured_cluster import SecuredCluster

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
NODE_MODULES = ROOT / "console/node_modules"
PROGRAMS = HERE / "releases/0.3.0"
RELEASED_CLIENTS = ROOT / "crates/seachange/tests/formats/3/clients.tar.zst"


def execute(directory: Path, *command: str | Path) -> None:
    subprocess.run(command, cwd=directory, check=True)


class Releases(unittest.TestCase):
    cluster: SecuredCluster

    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = cls.enterClassContext(SecuredCluster())
        cls.cluster.bootstrap()
        cls.cluster.run("app", "install", APPS / "ledger-1")
        execute(cls.cluster.directory, "tar", "--zstd", "-xf", RELEASED_CLIENTS)

    def projects(self, language: str, extension: str) -> list[Path]:
        """Returns projects with the released files, with only the library updated, and with all files updated."""
        released, mixed, current = (
            self.cluster.directory / f"{extension}-{name}" for name in ["released", "mixed", "current"]
        )
        (self.cluster.directory / "clients" / language).rename(released)
        current.mkdir()
        generate = ["app", "client", APPS / "ledger-1", "--lang", language, "--out"]
        library = ["--library", current / "library", "--schemas", HERE / "ledger-schemas.json"]
        self.cluster.run(*generate, current / f"ledger.{extension}", *library)
        self.cluster.run(*generate, current / f"ledger_single.{extension}")
        shutil.copytree(current, mixed)
        shutil.copy(released / f"ledger.{extension}", mixed)
        return [released, mixed, current]

    def run_program(self, project: Path, *command: str | Path) -> None:
        cluster = self.cluster
        execute(project, *command, cluster.addresses("http"), cluster.ca_file, str(cluster.token_file), project.name)

    def test_python_program_of_0_3_0(self) -> None:
        projects = self.projects("python", "py")
        for project in projects:
            (project / "library/seachange_client").rename(project / "seachange_client")
            self.run_program(project, sys.executable, shutil.copy(PROGRAMS / "test_program.py", project))
        execute(projects[-1], sys.executable, "-m", "mypy", "--strict", "--follow-imports=silent", "test_program.py")

    def test_typescript_program_of_0_3_0(self) -> None:
        projects = self.projects("typescript", "ts")
        for project in projects:
            (project / "package.json").write_text('{"private": true, "type": "module"}')
            shutil.copytree(project / "library", project / "node_modules/seachange-client")
            self.run_program(project, NODE_MODULES / ".bin/tsx", shutil.copy(PROGRAMS / "program.ts", project))
        options = ["--strict", "--noEmit", "--skipLibCheck", "--target", "es2022", "--module", "nodenext"]
        types = ["--typeRoots", str(NODE_MODULES / "@types"), "--types", "node"]
        execute(projects[-1], NODE_MODULES / ".bin/tsc", *options, *types, "program.ts")
