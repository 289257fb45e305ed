"""Generates and installs the Python and TypeScript clients as a user does, and tests them against a secured cluster.

The tests of each language run in their own process. They get the cluster's details in SEACHANGE_FIXTURE, and their last
test kills the leader.
"""

import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import unittest
from pathlib import Path

from faulty_proxy import FaultyProxy
from harness import APPS, BINARY
from secured_cluster import SecuredCluster

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
NODE_TOOLS = ROOT / "console/node_modules/.bin"
INDEX = '[[tables.indexes]]\nname = "owner"\nfields = ["owner", "balance"]\n\n[[streams]]'

# The type checkers reject a suppression of an error that does not occur.
PYTHON_USAGE = """
from ledger import LedgerClient

def use(ledger: LedgerClient) -> int:
    ledger.open({"id": "ada"})  # type: ignore[typeddict-item]
    ledger.total()["sum"]  # type: ignore[typeddict-item]
    next(ledger.tables.accounts.scan()).document["name"]  # type: ignore[typeddict-item]
    return next(ledger.streams.transfers.consumer("audit").events()).value["amount"]
"""
TYPESCRIPT_USAGE = """
import type { LedgerClient } from "./ledger.js";
import type { Move, TypedClient } from "./typed_single.js";

export async function use(ledger: LedgerClient, single: TypedClient, move: Move): Promise<number> {
  // @ts-expect-error
  await ledger.open({ id: "ada" });
  // @ts-expect-error
  (await ledger.tables.accounts.get("ada"))?.name;
  await single.move({ from: "a", legs: [{ to: "b", miles: 1n }] });
  return (await ledger.total()).accounts + (move.legs[0].miles ?? 0);
}
"""


class Clients(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(SecuredCluster())
        cls.cluster.bootstrap()
        cls.app = shutil.copytree(ROOT / "apps/ledger-1", cls.cluster.directory / "ledger")
        manifest = cls.app / "manifest.toml"
        manifest.write_text(manifest.read_text().replace("[[streams]]", INDEX))
        shutil.copy(HERE / "ledger-schemas.json", cls.app / "client-schemas.json")
        cls.cluster.run("app", "install", cls.app)
        # The kernel completes connections to this socket, and nothing ever reads them.
        cls.silent = cls.enterClassContext(socket.create_server(("127.0.0.1", 0)))

    def generate(self, language, extension):
        project = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, app, flags in [
            ("ledger", self.app, ["--library", project / "library"]),
            ("typed", HERE / "typed", ["--library", project / "library"]),
            ("ledger_single", "ledger", []),
            ("typed_single", HERE / "typed", []),
        ]:
            self.cluster.run("app", "client", app, "--lang", language, "--out", project / f"{name}.{extension}", *flags)
        return project

    def execute(self, project, *command, **environment):
        subprocess.run(command, cwd=project, env=os.environ | environment, check=True)

    def run_suite(self, project, *command, **environment):
        self.cluster.restart_killed()
        proxy = self.enterContext(FaultyProxy(self.cluster.nodes["a"]["http"], self.cluster.ca_file))
        threading.Thread(target=proxy.serve_forever, args=[0.05], daemon=True).start()
        self.addCleanup(proxy.shutdown)
        fixture = {
            "processes": {node["http"]: self.cluster.processes[name].pid for name, node in self.cluster.nodes.items()},
            "certificates": str(self.cluster.ca_file.parent),
            "token_file": str(self.cluster.token_file),
            "proxy": proxy.url,
            "silent": f"127.0.0.1:{self.silent.getsockname()[1]}",
        }
        self.execute(project, *command, SEACHANGE_FIXTURE=json.dumps(fixture), **environment)

    def python_project(self):
        project = self.generate("python", "py")
        pip = [sys.executable, "-m", "pip", "install", "-q", "--disable-pip-version-check", "--root-user-action=ignore"]
        self.execute(project, *pip, "--no-index", "--no-build-isolation", "--target", ".", "./library")
        return project

    def test_python_types(self):
        project = self.python_project()
        (project / "usage.py").write_text(PYTHON_USAGE)
        mypy = [sys.executable, "-m", "mypy", "--strict", "--follow-imports=silent"]
        self.execute(project, *mypy, *project.glob("*.py"))

    def test_python_library(self):
        project = self.python_project()
        shutil.copy(HERE / "python/test_library.py", project)
        self.run_suite(project, sys.executable, "-m", "harness", "test_library", PYTHONPATH=str(HERE.parent))

    def typescript_project(self):
        project = self.generate("typescript", "ts")
        (project / "package.json").write_text('{"private": true, "type": "module"}')
        self.execute(project, "npm", "install", "--offline", "--no-audit", "--no-fund", "./library")
        return project

    def test_typescript_types(self):
        project = self.typescript_project()
        (project / "usage.ts").write_text(TYPESCRIPT_USAGE)
        options = ["--strict", "--noEmit", "--skipDefaultLibCheck", "--target", "es2022", "--module", "nodenext"]
        self.execute(project, NODE_TOOLS / "tsc", *options, *project.glob("*.ts"))

    def test_typescript_library(self):
        project = self.typescript_project()
        shutil.copy(HERE / "typescript/library.test.ts", project)
        flags = ["--test", "--test-reporter=spec", "--test-timeout=240000"]
        self.run_suite(project, NODE_TOOLS / "tsx", *flags, "library.test.ts")


class OpenApi(unittest.TestCase):
    def test_generated_client_works(self):
        project = Path(self.enterContext(tempfile.TemporaryDirectory())) / "ledger"
        subprocess.run([sys.executable, HERE / "ledger.py", BINARY, APPS, project], check=True)
