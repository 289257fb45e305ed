#!/usr/bin/env bash
# Creates the fixtures of release 0.3.0 that make-3.sh lacks. README.md describes them.
# Usage: make-3-supplement.sh SEACHANGE DIRECTORY. Requires jq, wat2wasm (Debian: wabt), zstd, and confluent-kafka in
# PYTHONPATH.
set -euo pipefail
seachange=$(realpath "$1"); mkdir -p "$2"; to=$(realpath "$2")
here=$(realpath "$(dirname "${BASH_SOURCE[0]}")"); apps=$(realpath "$here/../../../../apps")
work=$(mktemp -d); cd "$work"
declare -A pid
trap 'kill "${pid[@]}" 2>/dev/null || true; wait; rm -rf "$work"' EXIT

sc() { "$seachange" "$@"; }
await() { for _ in $(seq 1200); do "$@" >/dev/null 2>&1 && return; sleep 0.1; done; echo "timed out: $*" >&2; exit 1; }
address() { jq -er ".$2" "$1.ready"; } # DIRECTORY PORT
start() { # DIRECTORY NAME [FLAG...]
    "$seachange" serve --json --data "$1" --name "$2" --http 127.0.0.1:0 --peer 127.0.0.1:0 \
        --log-segment-bytes 8MiB "${@:3}" >"$1.ready" 2>"$1.log" &
    pid[$1]=$!
    await grep -q http "$1.ready"
}
use() { SEACHANGE_AT=$(address "$1" http); export SEACHANGE_AT; }
stop() { for node in "$@"; do kill "${pid[$node]}" 2>/dev/null || true; wait "${pid[$node]}" || true; unset "pid[$node]"; done; }

# An aborted, a committed and an open transaction, followed by a record outside any transaction. The node stops before
# the open transaction times out.
start transactions a --kafka 127.0.0.1:0; use transactions
sc topic create payments --config retention.ms=-1
python3 - "$(address transactions kafka)" <<'PYTHON'
import sys

from confluent_kafka import Producer


def write(producer: Producer, value: str) -> None:
    producer.produce("payments", value, partition=0)
    assert producer.flush(30) == 0


till = Producer({"bootstrap.servers": sys.argv[1], "transactional.id": "till", "transaction.timeout.ms": 15000})
till.init_transactions()
till.begin_transaction()
write(till, "aborted")
till.abort_transaction()
till.begin_transaction()
write(till, "committed")
till.commit_transaction()
till.begin_transaction()
write(till, "open")
write(Producer({"bootstrap.servers": sys.argv[1]}), "later")
PYTHON
sc tail payments --partition 0 --from 0 --json | jq -es 'length == 1'
stop transactions

# A completed migration whose transform changes one row and omits another.
start origin a; use origin; sc app install "$apps/counter-wat"
for name in sheep sheep wolves; do sc send counter count "\"$name\""; done
start transformed a; use transformed; sc app install "$apps/counter-wat"
sc migrate start --from "$(address origin http)" --app counter --table counters \
    --transform 'select(.key != "wolves") | .document * 10'
sc migrate show --json | tee migration.json
stop transformed origin

# A recording with two callers, and an anonymous command between them.
mkdir whoami; cp "$here/whoami/manifest.toml" whoami; wat2wasm "$here/whoami/whoami.wat" -o whoami/whoami.wasm
start callers a; use callers; sc app install whoami
first=$(sc change list --json | jq -es '.[0].switch_index + 1')
sc access begin --data callers --write admin.token
sc role set visitor --grant 'send whoami identify' --token-file admin.token
for name in ada alan; do sc token create $name --role visitor --token-file admin.token >$name.token; done
sc send whoami identify '{}' --token-file ada.token | grep ada
sc send whoami identify '{}'
sc send whoami identify '{}' --token-file alan.token | grep alan
sc replay --from "http://$SEACHANGE_AT" --app whoami --from-index "$first" --record whoami.recording --token-file admin.token
stop callers

directories=(transactions origin transformed callers)
for directory in "${directories[@]}"; do
    sc replay --data "$directory" --json | jq -ers 'map(select(.what == "end"))[0].digest' >"$directory.digest"
done
# Compiled modules are large, and specific to the processor.
rm -rf ./*/lock ./*/module-cache
for file in ./*/log/*.log; do fallocate --dig-holes "$file"; done
tar -S --format=gnu --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner \
    -c "${directories[@]}" ./*.digest migration.json whoami whoami.recording | zstd -q -19 >"$to/supplement.tar.zst"
