"""The events that power_loss_recorder.c writes, and their replay on a model of the disk."""

import fcntl
import random
import struct
from collections.abc import Container, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from enum import IntEnum
from pathlib import Path

from power_loss_disk import Directory, Disk, File, Image, Loss, Write

HEADER = struct.Struct("5Q")
Kind = IntEnum("Kind", "CREATE MKDIR LINK RENAME REMOVE WRITE TRUNCATE SYNC_BEGIN SYNC_END", start=0)


@dataclass(frozen=True)
class Event:
    # The offset in the recording.
    position: int
    kind: Kind
    path: Path
    inode: int
    # The offset of a write, the size after a truncation, or the thread of a sync.
    number: int
    # The written bytes, or the source of a link or a rename.
    data: bytes


class Recording:
    """The changes below `root`. No process may be using it yet, and its present contents count as durable."""

    def __init__(self, root: Path, file: Path, library: str) -> None:
        self._root, self._file = root, file
        self._base = Image.read(root)
        self._inodes = {path: (root / path).stat().st_ino for path in [Path(), *self._base.paths]}
        file.write_bytes(b"")
        self.variables = {"LD_PRELOAD": library, "POWER_LOSS_ROOT": str(root), "POWER_LOSS_RECORDING": str(file)}
        # These are available after `finish`.
        self.events: list[Event] = []
        self.end = 0

    def position(self) -> int:
        return self._file.stat().st_size

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Blocks all recorded calls, so that a process can be killed without leaving one unrecorded."""
        with self._file.open() as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            yield

    def finish(self) -> None:
        """Reads the events after all processes have ended, and requires that they explain every byte on disk."""
        content = self._file.read_bytes()
        while self.end < len(content):
            kind, inode, number, path_bytes, data_bytes = HEADER.unpack_from(content, self.end)
            start = self.end + HEADER.size + path_bytes
            path, data = self._relative(content[start - path_bytes : start]), content[start : start + data_bytes]
            self.events.append(Event(self.end, Kind(kind), path, inode, number, data))
            self.end = start + data_bytes
        replayed = next(self.replay([self.end])).image(Loss.NOTHING, random.Random()).paths
        real = Image.read(self._root).paths
        wrong = [str(path) for path in replayed | real if replayed.get(path, "absent") != real.get(path, "absent")]
        assert not wrong, f"the recorder missed a system call that changed {wrong}"

    def syncs(self) -> list[Event]:
        return [event for event in self.events if event.kind is Kind.SYNC_END]

    def replay(self, positions: Iterable[int], omitted: Container[int] = ()) -> Iterator[Disk]:
        """Yields the disk before each of the ascending positions, without the syncs at the positions `omitted`."""
        disk, events, begun = Disk(self._base, self._inodes), self.events[::-1], dict[int, int]()
        for position in positions:
            while events and events[-1].position < position:
                event = events.pop()
                match event.kind:
                    case Kind.CREATE:
                        disk.create(event.position, event.path, event.inode, File())
                    case Kind.MKDIR:
                        disk.create(event.position, event.path, event.inode, Directory())
                    case Kind.LINK:
                        disk.link(event.position, self._relative(event.data), event.path)
                    case Kind.RENAME:
                        disk.rename(event.position, self._relative(event.data), event.path)
                    case Kind.REMOVE:
                        disk.remove(event.position, event.path)
                    case Kind.WRITE:
                        disk.write(event.inode, Write(event.position, event.number, event.data))
                    case Kind.TRUNCATE:
                        disk.write(event.inode, Write(event.position, event.number, None))
                    case Kind.SYNC_BEGIN:
                        begun[event.number] = event.position
                    case Kind.SYNC_END if event.position not in omitted:
                        disk.sync(event.inode, begun[event.number])
            yield disk

    def _relative(self, path: bytes) -> Path:
        return Path(path.decode().removesuffix(" (deleted)")).relative_to(self._root)
