"""Checks the layout of a watch on nodes up to release 0.4.0, which ignore the client's version in feeds."""

from typing import Any

from . import wire
from .cluster import Cluster
from .errors import Failed
from .transport import Response

VERSION_HEADER = "Seachange-App-Version"


class LayoutCheck:
    def __init__(self, cluster: Cluster, application: str, table: str, version: int | None) -> None:
        self._cluster = cluster
        self._application = application
        self._table = table
        self._version = version
        self._shape: int | None = None

    def opened(self, response: Response) -> None:
        """Fails if the feed follows another layout's table, and determines the shape that its documents must have."""
        self._shape = None
        version = self._version
        if version is None or VERSION_HEADER in response.headers:
            return
        # Release 0.4.0 knows whether the layout still exists.
        rows = wire.path("apps", self._application, "tables", self._table, "rows") + "?limit=1"
        self._cluster.get(rows, {VERSION_HEADER: str(version)})
        app = self._describe(f"?version={version}")
        tables = self._version_in(app, version).get("manifest", {}).get("tables", [])
        self._shape = next((table.get("shape", 1) for table in tables if table["name"] == self._table), None)
        active = app.get("in_force") or version
        if self._shape is not None and active > version and self._is_replaced(version, active):
            raise self._unavailable()

    def check(self, shape: int | None) -> None:
        if self._shape is not None and shape is not None and shape != self._shape:
            raise self._unavailable()

    def _is_replaced(self, version: int, active: int) -> bool:
        """Returns whether a move or a step of a later version fills the table."""
        moves = self._version_in(self._describe(f"?version={active}"), active).get("moves", [])
        later = (move for move in moves if move.get("since", active) > version)
        # A move of some fields also replaces its source.
        if any(move["to"] == self._table or (move["from"] == self._table and move.get("fields")) for move in later):
            return True
        declared = self._describe("/internal-commands")
        applied = declared.get("applied_steps", {})
        steps = declared.get("steps", {}).get(str(active), [])
        return any(self._table in step["to"] and applied.get(step["name"], active) > version for step in steps)

    def _describe(self, suffix: str) -> Any:
        try:
            return self._cluster.get(wire.path("apps", self._application) + suffix)
        except Failed as error:
            if error.code == "not_found":
                return {}
            raise

    @staticmethod
    def _version_in(app: Any, version: int) -> Any:
        return next((known for known in app.get("versions", []) if known["manifest"]["version"] == version), {})

    def _unavailable(self) -> Failed:
        detail = (
            f'the layout that "{self._table}" has in version {self._version} is not available, because the node runs a '
            "release that does not convert feeds: update the client to the active version, or upgrade the node"
        )
        problem = {"code": "unknown_table", "status": 404, "detail": detail, "reason": "layout_unavailable"}
        return Failed("unknown_table", detail, problem)
