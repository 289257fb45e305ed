#!/usr/bin/env bash
# Creates the fixtures of release 0.2.0. README.md describes them.
# Usage: make-2.sh SEACHANGE DIRECTORY. Requires curl, jq, kcat, wat2wasm (Debian: wabt) and zstd.
set -euo pipefail
seachange=$(realpath "$1"); mkdir -p "$2"; to=$(realpath "$2")
here=$(realpath "$(dirname "${BASH_SOURCE[0]}")"); apps=$(realpath "$here/../../../../apps")
work=$(mktemp -d); cd "$work"
declare -A pid
trap 'kill "${pid[@]}" 2>/dev/null || true; wait; rm -rf "$work"' EXIT

sc() { "$seachange" "$@"; }
await() { for _ in $(seq 300); do "$@" >/dev/null 2>&1 && return; sleep 0.1; done; echo "timed out: $*" >&2; exit 1; }
address() { jq -er ".$2" "$1.ready"; } # DIRECTORY PORT
start() { # DIRECTORY NAME [FLAG...]
    "$seachange" serve --json --data "$1" --name "$2" --http 127.0.0.1:0 --peer 127.0.0.1:0 \
        --log-segment-bytes 8MiB "${@:3}" >"$1.ready" 2>"$1.log" &
    pid[$1]=$!
    await grep -q http "$1.ready"
}
use() { SEACHANGE_AT=$(address "$1" http); export SEACHANGE_AT; }
stop() { for node in "$@"; do kill "${pid[$node]}" 2>/dev/null || true; wait "${pid[$node]}" || true; unset "pid[$node]"; done; }
put() { curl -sSf -X PUT -H "content-type: ${3:-application/json}" --data-binary "$2" "$SEACHANGE_AT/v1/collections/$1"; echo; }
open_accounts() {
    sc app install "$apps/ledger-1"
    sc send ledger open '{"id":"ada","owner":"Ada Lovelace","balance":1050}'
    sc send ledger open '{"id":"alan","owner":"Alan Turing","balance":200}'
    sc send ledger transfer '{"from":"ada","to":"alan","amount":50}'
}
year_2100_ms=4102444800000

start data a --kafka 127.0.0.1:0; use data
open_accounts
sc send ledger transfer '{"from":"ada","to":"alan","amount":5000}' || true
sc replay --from "http://$SEACHANGE_AT" --app ledger --from-index 10 --record "$to/ledger.recording"
sc migrate export --app ledger --out "$to/ledger.ndjson"
sc app install "$apps/counter-wat"
sc send counter count '"sheep"'

# A member that joined and was removed, and a cluster-wide setting.
start learner b --learner --join "$(address data peer)"
await sc members remove b
stop learner
sc settings set stream-retain-bytes 10GiB

# A timer that has fired, and one that is pending.
cp -r "$here/alarm" .; wat2wasm alarm/alarm.wat -o alarm/alarm.wasm
sc app install alarm
sc send alarm set '{"at_ms":1,"command":"ring","payload":"past"}'
sc send alarm set --payload-version 2 '{"at_ms":'$year_2100_ms',"command":"ring","payload":"future"}'
await sc get alarm rung 1

# Documents with indexes, a schema, versions and an expiry time, and a file that is stored as a blob.
put books '{"indexes":[{"name":"isbn","fields":["isbn"],"unique":true}],"schema":{"required":["title"]},"versions":3}'
put books/documents/dune '{"title":"Dun","isbn":"b"}'
put books/documents/dune '{"title":"Dune","isbn":"b"}'
put "books/documents/emma?expires_at_ms=$year_2100_ms" '{"title":"Emma","isbn":"a"}'
head -c 600000 /dev/zero | tr '\0' x >cover
put covers/documents/dune @cover image/png

# Rows that were moved to another table.
sc app install "$apps/resources-1"
sc send resources import '[{"id":"vm","kind":"server","properties":{"cores":"2"}}]'
sc app upgrade resources "$apps/resources-2" --finalize

# A topic, an idempotent producer with a compressed batch, and a consumer group.
sc topic create orders --partitions 2 --config retention.ms=-1
printf 'k|one\nk|two\n' | kcat -b "$(address data kafka)" -P -t orders -p 0 -K'|' -z lz4 -X enable.idempotence=true
kcat -b "$(address data kafka)" -X auto.offset.reset=earliest -c 2 -G shipping orders
sc consumer list | grep shipping

# A named consumer, a feed, and an upgrade that can still be reverted, with rows in both shapes.
sc tail ledger.transfers --consumer audit --limit 1
sc watch ledger accounts --once
sc app upgrade ledger "$apps/ledger-2"
sc send ledger transfer '{"from":"ada","to":"alan","amount":50}'

# Roles, a valid token and a revoked one.
sc access begin --data data --write admin.token
sc role set clerk --grant 'read ledger accounts' --token-file admin.token
sc token create clerk --role clerk --token-file admin.token >"$to/clerk.token"
sc token create former --role clerk --token-file admin.token >"$to/revoked.token"
former=$(sc token list --json --token-file admin.token | jq -er '.tokens[] | select(.principal == "former").id')
sc token revoke "$former" --token-file admin.token

sc replay --from "http://$SEACHANGE_AT" --keep copy --token-file admin.token
sc backup --to backup --token-file admin.token
stop data

# Two clusters after a takeover: `blue` is fenced and `green` serves.
start blue a; use blue; open_accounts
start green a; use green; sc app install "$apps/ledger-1"
sc migrate start --from "$(address blue http)" --app ledger --follow
sc migrate switch --from "$(address blue http)"
sc send ledger transfer '{"from":"ada","to":"alan","amount":50}'
stop green blue

# The survivor of a cluster that lost its quorum, after a recovery.
start recovered a; use recovered; open_accounts
start lost-b b --join "$(address recovered peer)"
start lost-c c --join "$(address recovered peer)"
three_voters() { curl -sf "$SEACHANGE_AT/v1/status" | jq -e '[.members[] | select(.voter)] | length == 3'; }
await three_voters
stop lost-b lost-c recovered
sc recover collect --data recovered >survivor.json
sc recover plan survivor.json --destroyed b --destroyed c >plan.json
sc recover apply plan.json --data recovered
start recovered a; use recovered
sc send ledger transfer '{"from":"ada","to":"alan","amount":50}'
stop recovered

# A cluster that was restored from the backup.
sc restore --from backup --data restored
start restored a; use restored
sc send counter count '"sheep"'
stop restored

# A cluster that requires TLS and credentials.
sc cert create-ca
sc cert create-node a --host 127.0.0.1
start secured a --ca certs/ca.crt --certificate certs/a.crt; use secured
sc access begin --data secured --ca certs/ca.crt --write secured.token
sc access require --ca certs/ca.crt --token-file secured.token
sc tls require --finalize --ca certs/ca.crt --token-file secured.token
stop secured

digest() { sc replay --data "$1" --json | jq -r 'select(.what == "end").digest'; }
others=(copy blue green recovered restored secured)
digest data >"$to/digest"
for directory in "${others[@]}"; do echo "$directory $(digest "$directory")"; done >"$to/other-digests"
rm -f ./*/lock
for file in ./*/log/*.log; do fallocate --dig-holes "$file"; done
# One archive, so that the modules that the directories share are stored once.
tar -S --format=gnu --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner -c data backup "${others[@]}" |
    zstd -q -19 >"$to/directories.tar.zst"
