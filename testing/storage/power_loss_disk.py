"""A model of a file system, which knows what is durable and what a power loss can undo.

A sync of a file covers its contents, but not its name. A sync of a directory covers its entries, but not their
contents. A rename is atomic, and the changes of one name or of one sector reach the device in order.
"""

import os
import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path

HOLE = bytes(64 << 10)


class Loss(Enum):
    """The unsynced changes that are lost."""

    NOTHING = "nothing"
    ALL = "all unsynced changes"
    CONTENTS = "the unsynced contents of files"
    RANDOM = "a random part of the unsynced changes"


@dataclass(frozen=True)
class Write:
    position: int
    offset: int
    # None stands for a truncation to `offset`.
    data: bytes | None

    def resize(self, contents: bytearray) -> None:
        if self.data is None:
            del contents[self.offset :]
        contents += bytes(max(0, self.offset + len(self.data or b"") - len(contents)))

    def apply(self, contents: bytearray) -> None:
        self.resize(contents)
        if self.data:
            contents[self.offset : self.offset + len(self.data)] = self.data


@dataclass(eq=False)
class File:
    durable: bytearray = field(default_factory=bytearray)
    unsynced: list[Write] = field(default_factory=list)

    def sync(self, position: int) -> None:
        for write in self.unsynced:
            if write.position < position:
                write.apply(self.durable)
        self.unsynced = [write for write in self.unsynced if write.position >= position]

    def after(self, loss: Loss, rng: random.Random) -> bytearray:
        if loss in (Loss.ALL, Loss.CONTENTS) or not self.unsynced:
            return self.durable
        contents, count = self.durable.copy(), len(self.unsynced)
        writes = self.unsynced if loss is Loss.NOTHING or rng.random() < 0.5 else self.unsynced[: rng.randint(0, count)]
        if loss is Loss.NOTHING or rng.random() < 0.3:
            for write in writes:
                write.apply(contents)
            return contents
        # Each block misses the writes from a random one on, although they extend the file.
        size, first_missed = rng.choice([512, 4096, 65536]), dict[int, int]()
        for number, write in enumerate(writes):
            write.resize(contents)
            data, end = write.data or b"", write.offset + len(write.data or b"")
            for block in range(write.offset // size, -(-end // size)):
                if block not in first_missed:
                    first_missed[block] = rng.choice([number, count, rng.randint(number, count)])
                if number < first_missed[block]:
                    start, stop = max(write.offset, block * size), min(end, (block + 1) * size)
                    contents[start:stop] = data[start - write.offset : stop - write.offset]
        return contents


@dataclass(eq=False)
class Directory:
    durable: dict[str, "File | Directory"] = field(default_factory=dict)
    current: dict[str, "File | Directory"] = field(default_factory=dict)


Name = tuple[Directory, str]


@dataclass(eq=False)
class Change:
    """An atomic change of directory entries. None stands for a removal."""

    position: int
    description: str
    entries: dict[Name, File | Directory | None]

    def apply(self, entries_of: Callable[[Directory], dict[str, File | Directory]]) -> None:
        for (directory, name), inode in self.entries.items():
            if inode:
                entries_of(directory)[name] = inode
            else:
                del entries_of(directory)[name]


@dataclass
class Image:
    """The contents of a disk by relative path, parents first. Hard links share one object, and None is a directory."""

    paths: dict[Path, bytearray | None]
    # A description of each lost change.
    lost: list[str]

    @staticmethod
    def read(root: Path) -> "Image":
        paths, by_inode = dict[Path, bytearray | None](), dict[int, bytearray]()
        for path in sorted(root.rglob("*")):
            contents = None if path.is_dir() else by_inode.setdefault(path.stat().st_ino, bytearray(path.read_bytes()))
            paths[path.relative_to(root)] = contents
        return Image(paths, [])

    def write(self, root: Path) -> None:
        root.mkdir(parents=True)
        written: dict[int, Path] = {}
        for path, contents in self.paths.items():
            if contents is None:
                (root / path).mkdir(0o700)
            elif written.setdefault(id(contents), path) != path:
                os.link(root / written[id(contents)], root / path)
            else:
                with open(os.open(root / path, os.O_WRONLY | os.O_CREAT, 0o600), "wb") as file:
                    # Most of a log segment consists of zeros.
                    for offset in range(0, len(contents), len(HOLE)):
                        if not contents.startswith(HOLE, offset):
                            os.pwrite(file.fileno(), contents[offset : offset + len(HOLE)], offset)
                    file.truncate(len(contents))


class Disk:
    """Positions order the operations. Paths are relative, and files are identified by their real inode numbers."""

    def __init__(self, image: Image, inodes: dict[Path, int]) -> None:
        """Starts with durable contents."""
        self._root = Directory()
        self._inodes: dict[int, File | Directory] = {inodes[Path()]: self._root}
        self._unsynced: list[Change] = []
        for path, contents in image.paths.items():
            inode = self._inodes.setdefault(inodes[path], Directory() if contents is None else File(contents.copy()))
            parent, name = self._name(path)
            parent.durable[name] = parent.current[name] = inode

    def create(self, position: int, path: Path, number: int, inode: File | Directory) -> None:
        """Does nothing if the path exists."""
        parent, name = self._name(path)
        if name not in parent.current:
            self._inodes[number] = inode
            self._change(Change(position, f"create {path}", {(parent, name): inode}))

    def link(self, position: int, source: Path, path: Path) -> None:
        self._change(Change(position, f"link {path}", {self._name(path): self._find(source)}))

    def rename(self, position: int, source: Path, path: Path) -> None:
        entries = {self._name(source): None, self._name(path): self._find(source)}
        self._change(Change(position, f"rename {source} to {path}", entries))

    def remove(self, position: int, path: Path) -> None:
        self._change(Change(position, f"remove {path}", {self._name(path): None}))

    def write(self, number: int, write: Write) -> None:
        file = self._inodes[number]
        assert isinstance(file, File)
        file.unsynced.append(write)

    def sync(self, number: int, position: int) -> None:
        """Completes a sync that began at `position`."""
        inode = self._inodes[number]
        if isinstance(inode, File):
            inode.sync(position)
            return
        for change in self._select(lambda it: it.position < position and any(inode is at for at, _ in it.entries)):
            change.apply(lambda directory: directory.durable)
            self._unsynced.remove(change)

    def image(self, loss: Loss, rng: random.Random) -> Image:
        """Returns the contents after a power loss. They are valid until the next operation."""
        share = rng.random() if loss is Loss.RANDOM else loss is not Loss.ALL
        kept, changed = self._select(lambda _: rng.random() < share), dict[Directory, dict[str, File | Directory]]()
        for change in kept:
            change.apply(lambda directory: changed.setdefault(directory, dict(directory.durable)))

        def walk(directory: Directory, path: Path) -> Iterator[tuple[Path, File | Directory]]:
            for name, inode in sorted(changed.get(directory, directory.durable).items()):
                yield path / name, inode
                if isinstance(inode, Directory):
                    yield from walk(inode, path / name)

        image = Image({}, [change.description for change in self._unsynced if change not in kept])
        files: dict[File, bytearray] = {}
        for path, inode in walk(self._root, Path()):
            if isinstance(inode, File) and inode not in files:
                files[inode] = inode.after(loss, rng)
                if inode.unsynced and files[inode] != inode.after(Loss.NOTHING, rng):
                    image.lost.append(f"write {path}")
            image.paths[path] = files[inode] if isinstance(inode, File) else None
        return image

    def _select(self, is_selected: Callable[[Change], bool]) -> list[Change]:
        """Returns the selected unsynced changes, together with the earlier changes of their names."""
        selected, names = [], set[Name]()
        for change in reversed(self._unsynced):
            if is_selected(change) or not names.isdisjoint(change.entries):
                selected.append(change)
                names.update(change.entries)
        return selected[::-1]

    def _change(self, change: Change) -> None:
        change.apply(lambda directory: directory.current)
        self._unsynced.append(change)

    def _name(self, path: Path) -> Name:
        parent = self._find(path.parent)
        assert isinstance(parent, Directory)
        return parent, path.name

    def _find(self, path: Path) -> File | Directory:
        if not path.name:
            return self._root
        parent, name = self._name(path)
        return parent.current[name]
