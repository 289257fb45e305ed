"""The throughput of the ledger's clients while all of its accounts are exported."""

import json
import random
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from nodes import Node, cluster

ACCOUNTS, BALANCE = 1_000_000, 1000
# The load must outlast the export.
TRANSFERS_PER_ACCOUNT = 10
WARM_UP_SECONDS, BASELINE_SECONDS = 10, 20
LEDGER = Path(__file__).resolve().parents[2] / "apps/ledger-1"


def rate_during(node: Node, action: Callable[[], object]) -> tuple[float, float]:
    """Returns the transfers per second during an action, and its duration."""

    def transfers() -> int:
        streams = map(json.loads, node.run("stream", "list", "--json").splitlines())
        return next(int(it["end"]) for it in streams if it["name"] == "ledger.transfers")

    first, began = transfers(), time.monotonic()
    action()
    count, seconds = transfers() - first, time.monotonic() - began
    return count / seconds, seconds


def under_load(binary: Path, place: Path) -> list[float]:
    """Returns the transfers per second without and with an export, and its seconds with and without the load."""
    with cluster(binary, place, 1) as node:
        accounts, transfers, exported = (node.data.with_name(f"{name}.ndjson") for name in ("in", "load", "out"))
        accounts.write_text("".join(f'{{"id":"k{n}","owner":"o","balance":{BALANCE}}}\n' for n in range(ACCOUNTS)))
        pairs = (random.sample(range(ACCOUNTS), 2) for _ in range(ACCOUNTS))
        lines = "".join(f'{{"from":"k{one}","to":"k{other}","amount":1}}\n' for one, other in pairs)
        transfers.write_text(lines * TRANSFERS_PER_ACCOUNT)
        node.run("app", "install", LEDGER)
        node.run("send", "ledger", "open", "--file", accounts, "--in-flight=1024")

        def export() -> str:
            return node.run("migrate", "export", "--app=ledger", "--out", exported)

        send = [str(binary), "send", "ledger", "transfer", f"--file={transfers}", f"--at={node.addresses['http']}"]
        with subprocess.Popen(send, env={}, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as load:
            try:
                time.sleep(WARM_UP_SECONDS)
                before, _ = rate_during(node, lambda: time.sleep(BASELINE_SECONDS))
                during, seconds = rate_during(node, export)
                after, _ = rate_during(node, lambda: time.sleep(BASELINE_SECONDS))
                if load.poll() is not None:
                    raise RuntimeError("the load ended before the measurement")
            finally:
                load.kill()
        total = sum(json.loads(line)["document"]["balance"] for line in exported.read_text().splitlines())
        if total != ACCOUNTS * BALANCE:
            raise RuntimeError(f"the exported total is {total}")
        return [(before + after) / 2, during, seconds, rate_during(node, export)[1]]
