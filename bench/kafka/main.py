"""Measures the Kafka port, transactions and tiered storage, and prints the results as Markdown tables."""

import argparse
from collections.abc import Callable, Sequence
from dataclasses import astuple
from functools import partial
from pathlib import Path
from statistics import median

import export
import idle
import storage
import throughput
import topics
from load import Rate


def print_table(title: str, columns: Sequence[str], rows: Sequence[Sequence[object]]) -> None:
    print(f"\n{title}\n")
    for row in (columns, ["--:"] * len(columns), *rows):
        print("|", " | ".join(map(str, row)), "|", flush=True)


def medians(rounds: Sequence[Sequence[Rate]]) -> list[Rate]:
    """Combines rounds, each of which has one rate for each level of concurrency."""
    return [Rate(*map(median, zip(*map(astuple, rates), strict=True))) for rates in zip(*rounds, strict=True)]


def cell(rate: Rate) -> str:
    return f"{rate.per_second:,.0f} ({rate.p50_ms:.2f} / {rate.p99_ms:.2f})"


def produce(options: argparse.Namespace) -> None:
    systems = {
        "Kafka protocol": (throughput.kafka_port, options.seachange),
        "Client protocol": (throughput.client_protocol, options.seachange),
    }
    if options.baseline:
        systems["Kafka protocol, baseline"] = (throughput.kafka_port, options.baseline)
        systems["Client protocol, baseline"] = (throughput.client_protocol, options.baseline)
    systems["NATS, synced"] = (throughput.synced_jetstream, options.nats)
    # Each round measures every system, so that a change in the machine's speed affects all of them.
    rounds = [
        [measure(binary, options.place, options.seconds) for measure, binary in systems.values()]
        for _ in range(options.rounds)
    ]
    columns = [medians(of_system) for of_system in zip(*rounds, strict=True)]
    rows = [
        [in_flight, *map(cell, rates), f"{rates[0].per_second / rates[1].per_second:.2f}"]
        for in_flight, *rates in zip(throughput.IN_FLIGHT, *columns, strict=True)
    ]
    print_table("Writes per second (p50 / p99 in ms)", ["In flight", *systems, "Kafka / client protocol"], rows)


def transactions(options: argparse.Namespace) -> None:
    rounds = [throughput.transactions(options.seachange, options.place, options.seconds) for _ in range(options.rounds)]
    rows = list(zip(throughput.PRODUCERS, map(cell, medians(rounds)), strict=True))
    title = f"Transactions of {throughput.RECORDS_PER_TRANSACTION} records in two partitions"
    print_table(title, ["Producers", "Commits per second (p50 / p99 in ms)"], rows)


def catch_up(options: argparse.Namespace) -> None:
    bucket, *figures = astuple(storage.catch_up(options.seachange, options.place, options.catch_up_gb * 1e9))
    columns = ["Topic, MB", "Local retention, MB", "Local segments, MB", "From the bucket, MB/s", "Local, MB/s"]
    print_table(f"Catch-up reads of one consumer from {bucket}", columns, [[f"{figure:,.0f}" for figure in figures]])


def restart(options: argparse.Namespace) -> None:
    binaries = {"Current": options.seachange} | ({"Baseline": options.baseline} if options.baseline else {})
    sizes = [size * 1e9 for size in options.restart_gb]
    rows = [
        [name, *(f"{figure:.2f}" for figure in astuple(result))]
        for name, binary in binaries.items()
        for result in storage.restarts(binary, options.place, sizes, options.rounds)
    ]
    columns = ["Binary", "Topic, GB", "After SIGKILL, s", "Warm page cache, s", "Cold page cache, s", "Memory, MiB"]
    print_table("Time from the start of a node until it serves the last record", columns, rows)


def repeated(options: argparse.Namespace, measure: Callable[[], list[float]]) -> list[float]:
    return [round(median(values), 1) for values in zip(*(measure() for _ in range(options.rounds)), strict=True)]


def idle_state(options: argparse.Namespace) -> None:
    rows = []
    for case, (_, operation, few, many) in idle.CASES.items():
        low, high = repeated(options, partial(idle.measure, options.seachange, options.place, options.seconds, case))
        rows.append([case, f"{few:,} to {many:,}", operation.__name__, low, high, f"{high / low:.2f}"])
    print_table("CPU µs per operation", ["Idle state", "Count", "Operation", "With few", "With many", "Ratio"], rows)


def compacted(options: argparse.Namespace) -> None:
    binaries = {"Current": options.seachange} | ({"Baseline": options.baseline} if options.baseline else {})
    rows = [[name, *repeated(options, partial(topics.compacted, it, options.place))] for name, it in binaries.items()]
    print_table("CPU µs per record of a compacted topic", ["Binary", "Produce", "Fetch", "Compact"], rows)


def migration(options: argparse.Namespace) -> None:
    row = repeated(options, partial(topics.migration, options.seachange, options.place))
    print_table("Migration from a Kafka port", ["Copied and verified, MB/s", "Peak memory, MiB", "Switch, s"], [row])


def export_under_load(options: argparse.Namespace) -> None:
    row = repeated(options, partial(export.under_load, options.seachange, options.place))
    columns = ["Transfers per second", "During the export", "Export, s", "Without load, s", "Share of throughput"]
    print_table("Export of one million accounts, with the exact total", columns, [[*row, f"{row[1] / row[0]:.0%}"]])


def main() -> None:
    works = {"produce": produce, "transactions": transactions, "catch-up": catch_up, "restart": restart}
    works |= {"idle": idle_state, "compacted": compacted, "migration": migration, "export": export_under_load}

    def path(text: str) -> Path:
        return Path(text).resolve()

    parser = argparse.ArgumentParser(prog="cargo xtask peers kafka", description=__doc__)
    parser.add_argument("--seachange", type=path, required=True, help="the Seachange binary")
    parser.add_argument("--nats", type=path, required=True, help="the NATS server binary")
    parser.add_argument("--place", type=path, required=True, help="a directory on the disk to be measured")
    parser.add_argument("--baseline", type=path, help="an earlier release, for produce, restart and compacted")
    parser.add_argument("--works", nargs="+", choices=works, default=list(works), help="the benchmarks to run")
    parser.add_argument("--rounds", type=int, default=3, help="the tables show the medians of this many rounds")
    parser.add_argument("--seconds", type=int, default=3, help="the duration of each throughput measurement")
    parser.add_argument("--catch-up-gb", type=float, default=1.5, help="the size of the offloaded topic")
    parser.add_argument("--restart-gb", type=float, nargs="+", default=[1, 10], help="the topic sizes at the restarts")
    options = parser.parse_args()
    options.place.mkdir(parents=True, exist_ok=True)
    for work in options.works:
        works[work](options)


if __name__ == "__main__":
    main()
