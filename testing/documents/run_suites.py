"""Runs the official JSON Schema and JSON Patch test suites against a new node on loopback. See testing/README.md."""

import argparse
import http.client
import json
import sys
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from harness import Cluster, until

REMOTE = "needs a remote reference"
# The files of optional cases that test only behavior that collections implement.
OPTIONAL = (
    "anchor bignum dependencies-compatibility dynamicRef ecmascript-regex float-overflow id no-schema non-bmp-regex "
    "refOfUnknownKeyword unknownKeyword"
).split()


@dataclass(frozen=True)
class Number:
    """A number as it was written. A float would round it."""

    text: str


def encode(value: Any) -> str:
    if isinstance(value, Number):
        return value.text
    if isinstance(value, list):
        return "[" + ",".join(map(encode, value)) + "]"
    if isinstance(value, dict):
        return "{" + ",".join(f"{json.dumps(name)}:{encode(member)}" for name, member in value.items()) + "}"
    return json.dumps(value)


def load(path: Path) -> Any:
    return json.loads(path.read_bytes(), parse_float=Number)


class Node:
    def __init__(self, address: str) -> None:
        self._connection = http.client.HTTPConnection(address, timeout=120)

    def send(self, method: str, path: str, body: str = "", media: str = "application/json") -> tuple[int, str]:
        self._connection.request(method, f"/v1/collections/{path}", body.encode(), {"Content-Type": media})
        response = self._connection.getresponse()
        return response.status, response.read().decode()

    def create(self, collection: str) -> None:
        """Waits while the node compiles the module."""
        until(f"the collection {collection}", lambda: self.send("PUT", collection)[0] == 200)


def schema_cases(node: Node, files: list[Path]) -> Iterator[tuple[str, str]]:
    """Yields the outcome and the description of each case."""
    for file in files:
        for group in load(file):
            schema = encode(group["schema"])
            status, rejection = node.send("PUT", "schemas", f'{{"schema":{schema}}}')
            for case in group["tests"]:
                name = f"{file.name}: {group['description']}: {case['description']}"
                if status != 200:
                    # The suite serves all of its remote schemas from this address.
                    is_remote = "never fetched" in rejection and "localhost:1234" in schema
                    yield (REMOTE if is_remote else "failed"), f"{name}: {rejection}"
                    continue
                written, body = node.send("PUT", "schemas/documents/case", encode(case["data"]))
                is_invalid = written == 422 and json.loads(body)["code"] == "document_invalid"
                is_expected = written == 201 if case["valid"] else is_invalid
                yield ("passed" if is_expected else "failed"), f"{name}: {body}"
                if written == 201:
                    node.send("DELETE", "schemas/documents/case")


def patch_cases(node: Node, files: list[Path]) -> Iterator[tuple[str, str]]:
    path = "patches/documents/case"
    for case in (case for file in files for case in load(file)):
        if case.get("disabled"):
            yield "disabled by the suite", ""
            continue
        node.send("PUT", path, encode(case["doc"]))
        status, body = node.send("PATCH", path, encode(case["patch"]), "application/json-patch+json")
        stored = json.loads(node.send("GET", path)[1], parse_float=Number)
        is_expected = status in (412, 422) if "error" in case else status == 200
        is_expected &= stored == case.get("expected", case["doc"])
        yield ("passed" if is_expected else "failed"), f"{encode(case)}: {body} {encode(stored)}"


def report(suite: str, cases: Iterator[tuple[str, str]]) -> bool:
    start = time.monotonic()
    counts = Counter({"passed": 0, "failed": 0})
    for outcome, description in cases:
        counts[outcome] += 1
        if outcome == "failed":
            print(f"FAILED {description}")
    summary = ", ".join(f"{count} {outcome}" for outcome, count in counts.items())
    print(f"{suite}: {summary} ({time.monotonic() - start:.1f} s)")
    return counts["passed"] > 0 and counts["failed"] == 0


def run(node: Node, schema_suite: Path | None, patch_suite: Path | None) -> list[bool]:
    results = []
    if schema_suite:
        node.create("schemas")
        draft = schema_suite / "tests/draft2020-12"
        results.append(report("JSON Schema 2020-12", schema_cases(node, sorted(draft.glob("*.json")))))
        optional = [draft / f"optional/{name}.json" for name in OPTIONAL]
        results.append(report("JSON Schema 2020-12, optional", schema_cases(node, optional)))
    else:
        print("SKIPPED JSON Schema: --schema-suite is not set")
    if patch_suite:
        node.create("patches")
        results.append(report("JSON Patch", patch_cases(node, sorted(patch_suite.glob("*tests.json")))))
    else:
        print("SKIPPED JSON Patch: --patch-suite is not set")
    return results


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--schema-suite", type=Path, help="a checkout of json-schema-org/JSON-Schema-Test-Suite")
    parser.add_argument("--patch-suite", type=Path, help="a checkout of json-patch/json-patch-tests")
    arguments = parser.parse_args()
    if not arguments.schema_suite and not arguments.patch_suite:
        parser.error("specify at least one suite")
    with Cluster(str(arguments.binary.resolve())) as cluster:
        cluster.start("a")
        node = Node(cluster.addresses("http"))
        return 0 if all(run(node, arguments.schema_suite, arguments.patch_suite)) else 1


if __name__ == "__main__":
    sys.exit(main())
