"""A program for the Python clients of release 0.3.0 (commit aa32723). Frozen: do not edit.

Arguments: the addresses of a cluster with the ledger, its CA file, a token file, and an unused name.
"""

import sys
from pathlib import Path
from typing import Any

import ledger_single
from ledger import LedgerClient
from seachange_client import (
    Application,
    Change,
    Client,
    Collection,
    Consumer,
    Document,
    Event,
    Failed,
    File,
    IdempotencyKey,
    OutcomeUnknown,
    Refused,
    Row,
    SeachangeError,
    Stream,
    Table,
    Unavailable,
    Write,
    Written,
)

ADDRESSES, CA_FILE, TOKEN_FILE, NAME = sys.argv[1:]
ADA, ALAN = f"{NAME}/ada", f"{NAME}/alan"
LARGE = 2**53 + 1


def send_commands(client: Client) -> None:
    ledger = LedgerClient(client)
    ledger.open({"id": ADA, "owner": "Ada", "balance": LARGE + 5})
    single = ledger_single.LedgerClient(ADDRESSES, seconds=60, token=Path(TOKEN_FILE).read_text(), ca_file=CA_FILE)
    single.open({"id": ALAN, "owner": "Alan", "balance": 0})
    key = IdempotencyKey(client.open_session(), sequence=1)
    for _ in range(2):
        assert ledger.transfer({"from": ADA, "to": ALAN, "amount": 5}, key=key) == {"from": LARGE, "to": 5}
    assert single.row("accounts", ALAN) == ledger.tables.accounts.get(ALAN) == {"owner": "Alan", "balance": 5}
    assert ledger.total({"after": ADA, "limit": 1})["balance"] == 5

    application: Application = client.app("ledger")
    errors = []
    for command in ["transfer", "close"]:
        try:
            application.send(command, {"from": ALAN, "to": ADA, "amount": 6}, version=1)
        except SeachangeError as error:
            errors.append((isinstance(error, Refused), isinstance(error, Failed), error.code))
    assert errors == [(True, False, "insufficient_funds"), (False, True, "unknown_command")]
    assert issubclass(Unavailable, Failed) and issubclass(OutcomeUnknown, SeachangeError)


def read_rows_and_events(client: Client) -> None:
    accounts: Table[Any] = client.app("ledger").table("accounts")
    rows: list[Row[Any]] = list(accounts.scan(prefix=NAME, reverse=True, limit=10))
    assert [(row.key, row.document["balance"]) for row in rows] == [(ALAN, 5), (ADA, LARGE)]
    changes: list[Change[Any]] = list(accounts.watch(prefix=NAME, follow=False))
    assert [change.key for change in changes if change.kind == "put"] == [ADA, ALAN]

    transfers: Stream[Any] = client.stream("ledger.transfers")
    consumer: Consumer[Any] = transfers.consumer(NAME)
    last: Event[Any] = list(consumer.events())[-1]
    assert (last.key, last.value["amount"], consumer.position()) == (ADA, 5, last.offset + 1)
    assert list(transfers.events(start=last.offset, limit=1)) == [last]
    consumer.remove()


def store_documents(client: Client) -> None:
    books: Collection[Any] = client.collection(NAME)
    books.set_rules({"indexes": [{"name": "tag", "fields": ["tags/*"]}], "versions": 3})
    written: Written = books.put("dune", {"title": "Dune"})
    books.merge("dune", {"year": 1965}, if_match=written.etag)
    books.patch("dune", [{"op": "add", "path": "/tags", "value": ["classic"]}])
    assert books.bulk([Write(how="create", id="emma", document={"year": 1815})])[0].created
    found: Document[Any] = next(books.scan(index="tag", equals="classic"))
    assert (found.id, found.document) == ("dune", {"title": "Dune", "year": 1965, "tags": ["classic"]})
    assert [document.version for document in books.versions("dune")] == [3, 2, 1]
    assert books.count(filter={"year": {"$lt": 1900}}) == 1
    books.put_file("cover", b"\xff\x00", "image/png")
    assert books.get_file("cover") == File(b"\xff\x00", "image/png")
    books.delete("emma")
    assert books.get("emma") is None
    books.drop()


with Client(ADDRESSES, ca_file=CA_FILE, token_file=TOKEN_FILE, timeout=120) as connected:
    assert connected.get("/v1/status")["level"] >= 3
    send_commands(connected)
    read_rows_and_events(connected)
    store_documents(connected)
