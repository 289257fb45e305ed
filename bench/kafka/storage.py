"""Catch-up reads from the bucket, and restart times, on one node."""

import os
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from statistics import median

import nodes
import protocol
from bucket import bucket
from nodes import Node
from processes import connect, until

BATCH_RECORDS, RECORD_BYTES = 64, 1024
BATCHES_IN_FLIGHT = 128
# The default of the cluster setting `stream-segment-bytes`.
SEGMENT_BYTES = 64 << 20
# The topic is this many times larger than its local retention.
RETENTION_RATIO = 10


@dataclass(frozen=True)
class CatchUp:
    bucket: str
    topic_mb: float
    local_retention_mb: float
    local_mb: float
    bucket_mb_per_second: float
    local_mb_per_second: float


@dataclass(frozen=True)
class Restart:
    topic_gb: float
    after_kill_seconds: float
    warm_seconds: float
    cold_seconds: float
    resident_mib: float


def fill(node: Node, size: float) -> int:
    """Appends about `size` bytes, and returns the number of records."""
    records = protocol.batch(BATCH_RECORDS, RECORD_BYTES)
    pipeline = protocol.producer(node.addresses["kafka"], records)
    total = unsent = round(size / len(records))
    with pipeline.connection:
        while unsent or pipeline.sent_at:
            if unsent and len(pipeline.sent_at) < BATCHES_IN_FLIGHT:
                pipeline.send(1)
                unsent -= 1
            else:
                pipeline.receive()
    return total * BATCH_RECORDS


def read_rate(node: Node, offset: int, end: int) -> float:
    """Reads the offsets with one fetch at a time, as a consumer does. Returns MB per second."""
    total, began = 0, time.perf_counter()
    with connect(node.addresses["kafka"]) as connection:
        while offset < end:
            offset, size = protocol.fetch(connection, offset)
            total += size
    return total / 1e6 / (time.perf_counter() - began)


def local_segments(node: Node) -> dict[int, int]:
    """Returns the size of each of the topic's segment files by its first offset."""
    sizes = {}
    for path in node.data.glob(f"streams/*{protocol.TOPIC}*/*.segment"):
        with suppress(FileNotFoundError):
            sizes[int(path.stem)] = path.stat().st_size
    return sizes


def catch_up(binary: Path, place: Path, size: float) -> CatchUp:
    retention = int(size / RETENTION_RATIO)
    with bucket(place) as remote, nodes.cluster(binary, place, 1, remote.node_flags) as node:
        configs = ["--config", "remote.storage.enable=true", "--config", f"local.retention.bytes={retention}"]
        node.run("topic", "create", protocol.TOPIC, *configs)
        end = fill(node, size)
        until("local retention", lambda: 0 < sum(local_segments(node).values()) <= retention + SEGMENT_BYTES)
        segments = local_segments(node)
        local_rate = read_rate(node, min(segments), end)
        bucket_rate = read_rate(node, 0, min(segments))
        local_mb = sum(segments.values()) / 1e6
        return CatchUp(remote.description, size / 1e6, retention / 1e6, local_mb, bucket_rate, local_rate)


def evict_from_page_cache(directory: Path) -> None:
    for path in filter(Path.is_file, directory.rglob("*")):
        with open(path, "rb") as file:
            os.fdatasync(file)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def time_restart(node: Node, end: int, kill: bool = False, cold: bool = False) -> float:
    """Returns the seconds from the start of the process until it has served the topic's last record."""

    def serves() -> bool:
        with suppress(ConnectionError, protocol.BrokerError), connect(node.addresses["kafka"]) as connection:
            return protocol.fetch(connection, end - 1)[0] == end
        return False

    node.stop(kill)
    if cold:
        evict_from_page_cache(node.data)
    began = time.perf_counter()
    node.start()
    until("the last record", serves)
    return time.perf_counter() - began


def restarts(binary: Path, place: Path, sizes: Sequence[float], rounds: int) -> Iterator[Restart]:
    """Grows one topic to each size. The first restart follows a SIGKILL right after the last write."""
    with nodes.cluster(binary, place, 1) as node:
        node.run("topic", "create", protocol.TOPIC)
        end, stored = 0, 0.0
        for size in sorted(sizes):
            end, stored = end + fill(node, size - stored), size
            after_kill = time_restart(node, end, kill=True)
            warm = median(time_restart(node, end) for _ in range(rounds))
            cold = median(time_restart(node, end, cold=True) for _ in range(rounds))
            yield Restart(size / 1e9, after_kill, warm, cold, node.resident_bytes() / (1 << 20))
