"""Has openapi-python-client make a client of a node's own description, and the client work with the node.

usage: ledger.py SEACHANGE APPS PLACE
"""

import importlib
import json
import shutil
import subprocess
import sys
import urllib.request
from pathlib import Path

from harness import Cluster

CLIENT = "seachange_client"


def main(seachange, apps, place):
    shutil.rmtree(place, ignore_errors=True)
    place.mkdir(parents=True)
    with Cluster(seachange) as cluster:
        cluster.start("a")
        address = cluster.addresses("http")
        cluster.run("app", "install", apps / "ledger-1")
        make_client(address, place)
        use_client(address)
        use_typed_client(seachange, address, place)


def make_client(address, place):
    description = place / "openapi.json"
    description.write_bytes(urllib.request.urlopen(f"http://{address}/v1/openapi.json").read())
    settings = place / "settings.yaml"
    settings.write_text("post_hooks: []\n")
    generate = ["generate", "--path", description, "--output-path", place / CLIENT, "--meta", "none", "--config", settings]
    made = subprocess.run([sys.executable, "-m", "openapi_python_client", *generate], capture_output=True, text=True)
    if made.returncode != 0:
        sys.exit(f"no client can be made of the description:\n{made.stdout}{made.stderr}")
    sys.path.insert(0, str(place))


def use_client(address):
    operation = lambda name: importlib.import_module(f"{CLIENT}.api.{name}").sync
    submit, read, row = map(operation, ["commands.submit_command", "streams.read_stream", "reads.get_row"])
    with importlib.import_module(CLIENT).Client(base_url=f"http://{address}") as client:
        for name in ["ada", "bob"]:
            opened = submit("ledger", "open", client=client, body={"id": name, "owner": name, "balance": 100})
            assert opened.outcome == "applied", opened
        submit("ledger", "transfer", client=client, body={"from": "ada", "to": "bob", "amount": 5})
        events = [json.loads(line) for line in read("ledger.transfers", client=client).splitlines()]
        assert [event["value"]["amount"] for event in events] == [5], events
        assert row("ledger", "accounts", "bob", client=client).document["balance"] == 105
        missing = row("ledger", "accounts", "eve", client=client)
        assert missing.code == "row_not_found", missing


def use_typed_client(seachange, address, place):
    """The one that `seachange app client` writes."""
    write = lambda app, to: subprocess.run(
        [seachange, "app", "client", app, "--lang", "python", "--out", place / to, "--at", address], check=True
    )
    write("ledger", "ledger_client.py")
    module = importlib.import_module("ledger_client")
    client = module.LedgerClient(address)
    assert client.open({"id": "eve", "owner": "Eve", "balance": 7})["balance"] == 7
    assert client.transfer({"from": "eve", "to": "ada", "amount": 2}) == {"from": 5, "to": 97}
    assert client.row("accounts", "eve")["balance"] == 5 and client.row("accounts", "nobody") is None
    assert client.total()["balance"] == 207
    try:
        client.transfer({"from": "eve", "to": "ada", "amount": 2000})
        raise AssertionError("it is refused")
    except module.Refused as refused:
        assert refused.reply["code"] == "insufficient_funds", refused
    write(Path(__file__).parent / "typed", "typed_client.py")
    typed = importlib.import_module("typed_client")
    assert typed.Move.__required_keys__ == {"from", "legs"} and typed.Move.__optional_keys__ == {"first note"}


main(sys.argv[1], Path(sys.argv[2]), Path(sys.argv[3]))
