"""A program for the Python clients of release 0.4.0 (commit bd3e794). Frozen: do not edit.

It uses what that release added. Arguments: the addresses of a cluster with the ledger, its CA file, a token file, and
an unused name.
"""

import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import ledger_single
from ledger import LedgerClient
from seachange_client import Client, Refused, Table

ADDRESSES, CA_FILE, TOKEN_FILE, NAME = sys.argv[1:]
PAYERS = 24


def send_concurrently(client: Client, prefix: str) -> None:
    """Commands that share a batch still have their own replies and refusals."""
    ledger = LedgerClient(client)
    bank = f"{prefix}/bank"
    ledger.open({"id": bank, "owner": "Bank", "balance": 0})

    def pay(balance: int) -> int | str:
        payer = f"{prefix}/{balance}"
        ledger.open({"id": payer, "owner": "Ada", "balance": balance})
        try:
            return ledger.transfer({"from": payer, "to": bank, "amount": 1})["from"]
        except Refused as refusal:
            return refusal.code

    with ThreadPoolExecutor(PAYERS) as pool:
        assert list(pool.map(pay, range(PAYERS))) == ["insufficient_funds", *range(PAYERS - 1)]
    assert ledger.tables.accounts.get(bank) == {"owner": "Bank", "balance": PAYERS - 1}


def read_versions(client: Client, prefix: str) -> None:
    bank = f"{prefix}/bank"
    accounts: Table[Any] = client.app("ledger").table("accounts", version=1)
    assert len(list(accounts.scan(prefix=f"{prefix}/"))) == PAYERS + 1
    single = ledger_single.LedgerClient(ADDRESSES, seconds=60, token=Path(TOKEN_FILE).read_text(), ca_file=CA_FILE)
    assert single.row("accounts", bank) == accounts.get(bank)


for batching in (True, False):
    with Client(ADDRESSES, ca_file=CA_FILE, token_file=TOKEN_FILE, timeout=120, batching=batching) as connected:
        assert connected.get("/v1/status")["level"] >= 4
        send_concurrently(connected, f"{NAME}/{batching}")
        read_versions(connected, f"{NAME}/{batching}")
