"""Advances the clocks of a node."""

import struct

from node import Workspace


class Clock:
    def __init__(self, workspace: Workspace) -> None:
        self._file, self._minutes = workspace.directory / "clock", 0
        self._file.write_bytes(struct.pack("q", 0))
        self.variables = {"LD_PRELOAD": workspace.compile("clock_offset.c"), "CLOCK_OFFSET_FILE": str(self._file)}

    def advance(self, minutes: int) -> None:
        self._minutes += minutes
        with self._file.open("r+b") as file:
            file.write(struct.pack("q", self._minutes * 60))
