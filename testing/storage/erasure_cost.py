"""Measures the bytes that a node writes in one pass of erasure. Usage: erasure_cost.py STATE_BYTES ROW_BYTES

Each pass follows the deletion of one row in a thousand. The node is first the only voter, and then one of two.
"""

import re
import sys
import time
from pathlib import Path

from harness import until
from model import COLLECTION
from node import Node, Workspace

SETTING = "/v1/settings/erasure-seconds"


def written_bytes(node: Node) -> int:
    assert node.process
    return int(re.findall(r"^write_bytes: (\d+)", Path(f"/proc/{node.process.pid}/io").read_text(), re.MULTILINE)[0])


def write(node: Node, writes: list[dict[str, object]]) -> None:
    node.call("POST", f"{COLLECTION}/bulk", {"writes": writes})


def run_pass(node: Node, deleted: range) -> tuple[int, float]:
    """Returns the written bytes, and the duration in seconds."""
    write(node, [{"how": "delete", "id": f"{key:09}"} for key in deleted])
    record = node.data / "erased"
    before = record.exists() and record.read_text()
    start = written_bytes(node)
    node.call("PUT", SETTING, {"value": 10})
    applied = node.status()["applied"]
    node.until("the round", lambda: node.status()["applied"] > applied)
    # No further round follows.
    node.call("PUT", SETTING, {"value": 24 * 3600})
    started = time.monotonic()
    until("the pass", lambda: record.exists() and record.read_text() != before, seconds=900)
    return written_bytes(node) - start, time.monotonic() - started


def main(state_bytes: int, row_bytes: int) -> None:
    with Workspace() as workspace:
        node, other = Node(workspace, "a"), Node(workspace, "b")
        node.start()
        rows, batch = state_bytes // row_bytes, 900_000 // row_bytes
        # The key and the document's metadata take about 100 bytes.
        document = "x" * (row_bytes - 100)
        for first in range(0, rows, batch):
            keys = range(first, min(rows, first + batch))
            write(node, [{"how": "create", "id": f"{key:09}", "document": document} for key in keys])
        run_pass(node, range(0, rows, 1000))
        print("live bytes:", node.metric("state_live_bytes"))
        print("only voter:", run_pass(node, range(1, rows, 1000)), flush=True)
        other.start(f"--join={node.peer}")
        until("the voters", lambda: sum(member["voter"] for member in node.status()["members"]) == 2, seconds=900)
        run_pass(node, range(2, rows, 1000))
        print("one of two voters:", run_pass(node, range(3, rows, 1000)))


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]))
