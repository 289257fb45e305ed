"""The documents that a cluster must contain, according to its acknowledgements."""

import base64
import random
from collections.abc import Iterable, Mapping
from urllib.parse import quote

from node import Node, Rejected

COLLECTION = "/v1/collections/rows"


def read_rows(node: Node, consistency: str) -> dict[str, str]:
    rows, cursor = [], ""
    while True:
        page = node.call("GET", f"{COLLECTION}/documents?limit=1000&consistency={consistency}{cursor}")
        rows += [(row["id"], row["document"]["v"]) for row in page["documents"]]
        if not page["more"]:
            break
        cursor = f"&cursor={quote(page['next'])}"
    found = dict(rows)
    assert len(found) == len(rows), "a row was returned twice"
    return found


class Model:
    def __init__(self) -> None:
        self.rows: dict[str, str] = {}
        # The atomic request whose outcome is unknown. None stands for a deletion.
        self._pending: Mapping[str, str | None] = {}
        self._rng = random.Random(0)

    def value(self, size: int) -> str:
        """Returns a new string that LZ4 cannot compress."""
        return base64.b64encode(self._rng.randbytes(size)).decode()[:size]

    def put(self, node: Node, keys: Iterable[str], size: int) -> None:
        self.write(node, {key: self.value(size) for key in keys})

    def delete(self, node: Node, keys: Iterable[str]) -> None:
        self.write(node, dict.fromkeys(keys))

    def churn(self, node: Node) -> None:
        """Inserts, overwrites and deletes small rows."""
        keys = [f"small-{number}" for number in self._rng.sample(range(200), 40)]
        deletions = dict.fromkeys(key for key in keys[30:] if key in self.rows)
        self.write(node, deletions | {key: self.value(100) for key in keys[:30]})

    def put_blobs(self, node: Node, prefix: str) -> None:
        """Writes just over 4 MiB of large rows, for which the next checkpoint creates a blob file."""
        for batch in range(5):
            self.put(node, (f"{prefix}-{batch}-{number}" for number in range(13)), 64 << 10)

    def write(self, node: Node, changes: Mapping[str, str | None]) -> None:
        writes = [
            {"how": "delete", "id": key} if value is None else {"how": "replace", "id": key, "document": {"v": value}}
            for key, value in changes.items()
        ]
        self._pending = changes
        try:
            node.call("POST", f"{COLLECTION}/bulk", {"writes": writes})
        except Rejected:
            self._pending = {}
            raise
        self.rows, self._pending = self._with_pending(), {}

    def check(self, node: Node, consistency: str = "linearizable") -> None:
        """Compares every row. An unacknowledged request must have been applied completely or not at all."""
        found = read_rows(node, consistency)
        if found != self._with_pending():
            wrong = sorted(key for key in found | self.rows if found.get(key) != self.rows.get(key))
            assert not wrong, f"{len(wrong)} rows of node {node.name} differ from the model, such as {wrong[:10]}"
        self.rows, self._pending = found, {}

    def _with_pending(self) -> dict[str, str]:
        return {key: value for key, value in {**self.rows, **self._pending}.items() if value is not None}
