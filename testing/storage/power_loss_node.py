"""A node that must not need a repair, unless the test has damaged it."""

import re
import struct
from collections.abc import Callable
from typing import TypeVar

from node import FAULTS, Node, Rejected

T = TypeVar("T")


class StrictNode(Node):
    """Every wait fails as soon as the node logs a fault."""

    may_repair = False

    def until(self, what: str, condition: Callable[[], T | None], interval: float = 0.01) -> T:
        def checked() -> T | None:
            self.require_no_faults()
            return condition()

        return super().until(what, checked, interval)

    def require_no_faults(self) -> None:
        faults = [line for line in self.log.read_text().splitlines() if FAULTS.search(line)]
        faults = [line for line in faults if not (self.may_repair and re.search("_damaged|rebuild_started", line))]
        assert not faults, "\n".join(faults)

    def verify(self) -> None:
        result = self.call("POST", "/v1/verify")
        assert not result.get("repairs"), result
        self.require_no_faults()

    def await_repair(self) -> None:
        def is_intact() -> bool:
            try:
                return b'"repairs"' not in self.request("POST", "/v1/verify")
            except Rejected as error:
                if error.code != "disk_damaged":
                    raise
                return False

        self.until("the repair", is_intact, interval=0.05)

    def voted_term(self) -> int:
        """Returns the highest term in the two slots of the vote file, or 0 without that file."""
        slots = b"".join(path.read_bytes() for path in self.files("log/vote")).ljust(1024, b"\0")
        return int(max(term for (term,) in struct.iter_unpack("<40xQ464x", slots)))
