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
        cls.directory = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.cluster = SecuredCluster(cls.directory)
        cls.addClassCleanup(cls.cluster.stop)
        cls.cluster.start()
        cls.app = shutil.copytree(ROOT / "apps/ledger-1", cls.directory / "ledger")
        manifest = cls.app / "manifest.toml"
        manifest.write_text(manifest.read_text().replace("[[streams]]", INDEX))
        shutil.copy(HERE / "ledger-schemas.json", cls.app / "client-schemas.json")
        cls.cluster.run("app", "install", cls.app)
        # The kernel completes connections to this socket, and nothing ever reads them.
        cls.silent = cls.enterClassContext(socket.create_server(("127.0.0.1", 0)))

    def generate(self, language, extension):
        project = self.directory / language
        project.mkdir()
        for name, app, flags in [
            ("ledger", self.app, ["--library", project / "library"]),
            ("typed", HERE / "typed", ["--library", project / "library"]),
            ("ledger_single", "ledger", []),
            ("typed_single", HERE / "typed", []),
        ]:
            self.cluster.run("app", "client", app, "--lang", language, "--out", project / f"{name}.{extension}", *flags)
        return project

    def execute(self, project, *command, **environment):
        done = subprocess.run(
            command, cwd=project, env=os.environ | environment, capture_output=True, text=True, timeout=300
        )
        self.assertEqual(done.returncode, 0, f"{command}\n{done.stdout}\n{done.stderr}")

    def run_suite(self, project, *command, **environment):
        self.cluster.restart_killed()
        proxy = self.enterContext(FaultyProxy(self.cluster.addresses()[0], self.cluster.ca_file))
        threading.Thread(target=proxy.serve_forever, args=[0.05], daemon=True).start()
        self.addCleanup(proxy.shutdown)
        fixture = {
            "processes": self.cluster.processes(),
            "certificates": str(self.cluster.ca_file.parent),
            "token_file": str(self.cluster.token_file),
            "proxy": proxy.url,
            "silent": f"127.0.0.1:{self.silent.getsockname()[1]}",
        }
        self.execute(project, *command, SEACHANGE_FIXTURE=json.dumps(fixture), **environment)

    def test_python(self):
        project = self.generate("python", "py")
        pip = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
        self.execute(project, *pip, "--no-index", "--no-build-isolation", "--target", ".", "./library")
        (project / "usage.py").write_text(PYTHON_USAGE)
        mypy = [sys.executable, "-m", "mypy", "--strict", "--follow-imports=silent"]
        self.execute(project, *mypy, *project.glob("*.py"))
        self.run_suite(project, sys.executable, HERE / "python/test_library.py", PYTHONPATH=str(project))

    def test_typescript(self):
        project = self.generate("typescript", "ts")
        (project / "package.json").write_text('{"private": true, "type": "module"}')
        self.execute(project, "npm", "install", "--offline", "--no-audit", "--no-fund", "./library")
        (project / "usage.ts").write_text(TYPESCRIPT_USAGE)
        options = ["--strict", "--noEmit", "--skipDefaultLibCheck", "--target", "es2022", "--module", "nodenext"]
        self.execute(project, NODE_TOOLS / "tsc", *options, *project.glob("*.ts"))
        shutil.copy(HERE / "typescript/library.test.ts", project)
        self.run_suite(project, NODE_TOOLS / "tsx", "library.test.ts")
