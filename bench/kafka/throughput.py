"""Acknowledged writes and committed transactions per second, on three nodes."""

import json
import os
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import jetstream
import load
import nodes
import protocol
from confluent_kafka import Producer  # type: ignore[import-not-found]
from load import Rate

IN_FLIGHT = (1, 64, 1024)
RECORD_BYTES = 256
PRODUCERS = (1, 16, 64)
RECORDS_PER_TRANSACTION = 10


def kafka_port(binary: Path, place: Path, seconds: int) -> list[Rate]:
    with nodes.cluster(binary, place, 3) as leader:
        leader.run("topic", "create", protocol.TOPIC)
        connect = partial(protocol.producer, leader.addresses["kafka"], protocol.batch(1, RECORD_BYTES))
        return [load.measure(connect, in_flight, seconds) for in_flight in IN_FLIGHT]


def client_protocol(binary: Path, place: Path, seconds: int) -> list[Rate]:
    rates = []
    with nodes.cluster(binary, place, 3) as leader:
        for in_flight in IN_FLIGHT:
            flags = ["--in-flight", in_flight, "--connections", min(load.CONNECTIONS, in_flight), "--seconds", seconds]
            result = json.loads(leader.run("bench", "write", "--json", "--bytes", RECORD_BYTES, *flags))
            if result["errors"]:
                raise RuntimeError(f"commands failed: {result}")
            rates.append(Rate(result["per_second"], result["p50_us"] / 1000, result["p99_us"] / 1000))
    return rates


def synced_jetstream(binary: Path, place: Path, seconds: int) -> list[Rate]:
    with jetstream.cluster(binary, place) as leader:
        connect = partial(jetstream.publisher, leader, jetstream.STREAM, os.urandom(RECORD_BYTES))
        return [load.measure(connect, in_flight, seconds) for in_flight in IN_FLIGHT]


def transactions(binary: Path, place: Path, seconds: int) -> list[Rate]:
    with nodes.cluster(binary, place, 3) as leader:
        leader.run("topic", "create", protocol.TOPIC, "--partitions", 2)
        return [commit_concurrently(leader.addresses["kafka"], count, seconds) for count in PRODUCERS]


def commit_concurrently(brokers: str, count: int, seconds: float) -> Rate:
    """Runs `count` producers. Each has one transaction at a time, which writes to two partitions."""
    value = os.urandom(RECORD_BYTES)

    def connect(number: int) -> Producer:
        producer = Producer({"bootstrap.servers": brokers, "transactional.id": f"{count}-{number}"})
        producer.init_transactions(60)
        producer.list_topics(protocol.TOPIC, 60)
        return producer

    def commit(producer: Producer) -> Counter[float]:
        latencies: Counter[float] = Counter()
        while (began := time.perf_counter()) < start + seconds:
            producer.begin_transaction()
            for number in range(RECORDS_PER_TRANSACTION):
                producer.produce(protocol.TOPIC, value, partition=number % 2)
            producer.commit_transaction(60)
            if start <= (now := time.perf_counter()) < start + seconds:
                latencies[now - began] += 1
        return latencies

    with ThreadPoolExecutor(count) as threads:
        producers = list(threads.map(connect, range(count)))
        start = time.perf_counter() + load.WARM_UP_SECONDS
        return Rate.of(sum(threads.map(commit, producers), Counter()), seconds)
