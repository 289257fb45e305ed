"""Measures the bytes that the repair of one changed bit transfers. Usage: repair_cost.py STATE_BYTES ROW_BYTES

One of two voters is damaged while it is stopped: in its largest table, and then in that of its last checkpoint.
"""

import base64
import random
import re
import sys
import time
from collections.abc import Iterable
from pathlib import Path

from backup_case import flip
from harness import until
from model import COLLECTION
from node import Node, Workspace

FLAGS = ("--log-keep-entries=0", "--replay-keep-bytes=0", "--snapshot-log-bytes=1MiB")
WAIT_SECONDS = 1800


def write(node: Node, keys: Iterable[int], row_bytes: int) -> None:
    # The key and the document's metadata take about 100 bytes.
    def document() -> str:
        return base64.b64encode(random.randbytes((row_bytes - 100) * 3 // 4)).decode()

    writes = [{"how": "replace", "id": f"{key:09}", "document": document()} for key in keys]
    node.call("POST", f"{COLLECTION}/bulk", {"writes": writes})


def settle(node: Node) -> None:
    """Stops a node whose snapshot has all of its files, so that it cannot rebuild them from its log."""
    until("the snapshot", lambda: node.call("POST", "/v1/snapshots"), seconds=WAIT_SECONDS)
    node.kill()


def repair(node: Node, table: Path) -> str:
    size, start, started = table.stat().st_size, len(node.log.read_text()), time.monotonic()
    flip(table)
    node.start(*FLAGS)
    pattern = re.compile(r"repaired the damaged files.*|received the files of a snapshot.*")
    found = until("the repair", lambda: pattern.search(node.log.read_text(), start), seconds=WAIT_SECONDS, interval=0.5)
    return f"table of {size} bytes, {time.monotonic() - started:.0f} s: {found[0]}"


def main(state_bytes: int, row_bytes: int) -> None:
    with Workspace() as workspace:
        leader, node = Node(workspace, "a"), Node(workspace, "b")
        leader.start("--log-keep-entries=0", "--replay-keep-bytes=0")
        rows, batch = state_bytes // row_bytes, 900_000 // row_bytes
        for first in range(0, rows, batch):
            write(leader, range(first, min(rows, first + batch)), row_bytes)
        node.start(f"--join={leader.peer}", *FLAGS)
        until("the voters", lambda: sum(it["voter"] for it in leader.status()["members"]) == 2, seconds=WAIT_SECONDS)
        settle(node)
        print("live bytes:", leader.metric("state_live_bytes"))
        print(repair(node, max(node.files("state*/tree/tables/*"), key=lambda path: path.stat().st_size)), flush=True)
        until("the scrub", lambda: node.call("GET", "/readyz"), seconds=WAIT_SECONDS)
        write(leader, random.sample(range(rows), batch), row_bytes)
        node.call("GET", f"{COLLECTION}/documents?limit=1")
        settle(node)
        recent = [path for path in node.files("state*/tree/tables/*") if path.stat().st_size > 100_000]
        print(repair(node, min(recent, key=lambda path: path.stat().st_size)))


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]))
