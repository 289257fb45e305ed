"""The CPU time of compacted topics, and the speed of a migration from a Kafka port."""

import json
import random
import time
from pathlib import Path

from confluent_kafka import Producer  # type: ignore[import-not-found]
from nodes import cluster
from processes import connect, until
from protocol import TOPIC, fetch

RECORDS, KEYS = 600_000, 100_000
MIGRATED_RECORDS, MIGRATED_RECORD_BYTES = 500_000, 2000


def compacted(binary: Path, place: Path) -> list[float]:
    """Returns the node's CPU microseconds per record to produce, to fetch and to compact."""
    with cluster(binary, place, 1) as node, connect(node.addresses["kafka"]) as connection:
        node.run("topic", "create", TOPIC, "--config=cleanup.policy=compact")
        producer = Producer({"bootstrap.servers": node.addresses["kafka"], "compression.type": "lz4", "linger.ms": 20})
        times, offset, rng = [node.cpu_seconds()], 0, random.Random(1)
        for number in range(RECORDS):
            producer.produce(TOPIC, json.dumps({"number": number, "text": "x" * 75}), str(rng.randrange(KEYS)))
            if number % 50_000 == 0:
                producer.flush()
        # The first of these records disappears when all others have been compacted.
        for _ in range(2):
            producer.produce(TOPIC, "x" * 1000, "last")
        producer.flush()
        times.append(node.cpu_seconds())
        while offset < RECORDS:
            offset, _ = fetch(connection, offset)
        times.append(node.cpu_seconds())
        node.run("topic", "alter", TOPIC, "--config=min.compaction.lag.ms=0")
        until("the compaction", lambda: fetch(connection, RECORDS)[1] < 2000, interval=0.1)
        times.append(node.cpu_seconds())
    return [(times[step + 1] - times[step]) / RECORDS * 1e6 for step in range(3)]


def migration(binary: Path, place: Path) -> list[float]:
    """Returns the MB per second that are copied and verified, the target's peak MiB, and the seconds of the switch."""
    with cluster(binary, place, 1) as source, cluster(binary, place, 1) as target:
        source.run("topic", "create", TOPIC, "--partitions=8")
        producer = Producer({"bootstrap.servers": source.addresses["kafka"]})
        for _ in range(MIGRATED_RECORDS // 10_000):
            for number in range(10_000):
                producer.produce(TOPIC, random.randbytes(MIGRATED_RECORD_BYTES), str(number))
            producer.flush()
        began, address = time.monotonic(), f"--from=kafka://{source.addresses['kafka']}"
        target.run("migrate", "start", address, f"--include-topic={TOPIC}")
        copied = time.monotonic()
        target.run("migrate", "switch", address)
        rate = MIGRATED_RECORDS * MIGRATED_RECORD_BYTES / 1e6 / (copied - began)
        return [rate, target.resident_bytes("VmHWM:") / 2**20, time.monotonic() - copied]
