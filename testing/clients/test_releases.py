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
# The directory of each release's fixtures, which contain its libraries and generated files.
FIXTURES = {"0.3.0": ROOT / "crates/seachange/tests/formats/3", "0.4.0": ROOT / "crates/seachange/tests/formats/4"}


def execute(directory: Path, *command: str | Path) -> None:
    subprocess.run(command, cwd=directory, check=True)


class Releases(unittest.TestCase):
    cluster: SecuredCluster

    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = cls.enterClassContext(SecuredCluster())
        cls.cluster.bootstrap()
        cls.cluster.run("app", "install", APPS / "ledger-1")

    def projects(self, release: str, language: str, extension: str) -> list[Path]:
        """Returns projects with the released files, with only the library updated, and with all files updated."""
        released, mixed, current = (
            self.cluster.directory / f"{extension}-{name}-{release.replace('.', '')}"
            for name in ["released", "mixed", "current"]
        )
        execute(self.cluster.directory, "tar", "--zstd", "-xf", FIXTURES[release] / "clients.tar.zst")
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
        self.check_python("0.3.0")

    def test_python_program_of_0_4_0(self) -> None:
        self.check_python("0.4.0")

    def test_typescript_program_of_0_3_0(self) -> None:
        self.check_typescript("0.3.0")

    def test_typescript_program_of_0_4_0(self) -> None:
        self.check_typescript("0.4.0")

    def check_python(self, release: str) -> None:
        program = HERE / "releases" / release / "test_program.py"
        projects = self.projects(release, "python", "py")
        for project in projects:
            (project / "library/seachange_client").rename(project / "seachange_client")
            self.run_program(project, sys.executable, shutil.copy(program, project))
        execute(projects[-1], sys.executable, "-m", "mypy", "--strict", "--follow-imports=silent", "test_program.py")

    def check_typescript(self, release: str) -> None:
        program = HERE / "releases" / release / "program.ts"
        projects = self.projects(release, "typescript", "ts")
        for project in projects:
            (project / "package.json").write_text('{"private": true, "type": "module"}')
            shutil.copytree(project / "library", project / "node_modules/seachange-client")
            self.run_program(project, NODE_MODULES / ".bin/tsx", shutil.copy(program, project))
        options = ["--strict", "--noEmit", "--skipLibCheck", "--target", "es2022", "--module", "nodenext"]
        types = ["--typeRoots", str(NODE_MODULES / "@types"), "--types", "node"]
        execute(projects[-1], NODE_MODULES / ".bin/tsc", *options, *types, "program.ts")
