#!/usr/bin/env bash
# Creates the fixtures of release 0.3.0. README.md describes them.
# Usage: make-3.sh SEACHANGE DIRECTORY. Requires curl, jq, kcat, npm, wat2wasm (Debian: wabt) and zstd.
set -euo pipefail
seachange=$(realpath "$1"); mkdir -p "$2"; to=$(realpath "$2")
here=$(realpath "$(dirname "${BASH_SOURCE[0]}")"); root=$(realpath "$here/../../../.."); apps=$root/apps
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
put() { curl -sSf -X PUT -H "content-type: ${3:-application/json}" --data-binary "$2" "$SEACHANGE_AT/v1/collections/$1"; echo; }
open_accounts() {
    sc app install "$apps/ledger-1"
    sc send ledger open '{"id":"ada","owner":"Ada Lovelace","balance":1050}'
    sc send ledger open '{"id":"alan","owner":"Alan Turing","balance":200}'
    sc send ledger transfer '{"from":"ada","to":"alan","amount":50}'
}
year_2100_ms=4102444800000

get() { curl -sSf "$SEACHANGE_AT$1"; }
prints() { "${@:2}" | grep "$1"; } # PATTERN COMMAND...
after_install() { sc change list --json | jq -es --arg app "$1" 'map(select(.application == $app))[0].switch_index + 1'; }
# Prints a route with the part of its response that the jq program selects. jq would round integers above 2^53.
expect() { get "$1" | jq -ec --arg path "$1" "{path: \$path, response: ($2)}"; }
expect_output() { sc "${@:2}" --json | jq -ecs --arg command "${*:2}" "{command: \$command, output: map($1)}"; } # JQ ARGUMENT...

# Calls go to this node's health route.
start receiver a
for endpoint in receiver mail; do
    printf '[%s]\nurl = "http://%s"\napplications = ["caller", "library"]\n' $endpoint "$(address receiver http)"
done >endpoints.toml

mkdir continuous
start data a --kafka 127.0.0.1:0 --endpoints-file endpoints.toml --backup-url "file://$work/continuous"; use data
open_accounts
sc send ledger transfer '{"from":"ada","to":"alan","amount":5000}' || true
sc replay --from "http://$SEACHANGE_AT" --app ledger --from-index "$(after_install ledger)" --record "$to/ledger.recording"
sc migrate export --app ledger --out "$to/ledger.ndjson"
sc app install "$apps/counter-wat"
sc send counter count '"sheep"'

# A member that joined and was removed, and cluster-wide settings.
start learner b --learner --join "$(address data peer)"
await sc members remove b
stop learner
sc settings set stream-retain-bytes 10GiB
sc settings set stream-retain-hours 0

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
feed_start=$(get /v1/status | jq .applied)
sc send ledger transfer '{"from":"ada","to":"alan","amount":50}'

# A failed timer, and a completed, a failed and a paused call.
sc send alarm set '{"at_ms":1,"command":"missing","payload":"failed"}'
await prints missing sc app timers failed alarm
sc app install "$apps/caller-wat"
call() { sc send caller call '["'"$1"'",{"endpoint":"receiver","method":"GET","path":"/healthz","then":"'"$2"'"}]'; }
call completed record
call failed trap
await sc get caller results completed
await prints '"failed"' sc call list caller --failed --json
sc call pause receiver
call paused record

# An index of array elements, a unique index of arrays, and enough changes to archive the first versions.
for versions in $(seq 12); do
    put tagged '{"indexes":[{"name":"tag","fields":["tags/*"]},{"name":"all","fields":["tags"],"unique":true}],"versions":'"$versions}"
done
put tagged/documents/a '{"tags":["red","green"]}'
put tagged/documents/b '{"tags":["green"]}'
sc migrate export --app documents --out documents.ndjson
for format in ndjson csv; do sc collection export books --output "books.$format"; done

# A committed transaction, and a compacted topic.
printf 'k|three\n' | kcat -b "$(address data kafka)" -P -t orders -p 1 -K'|' -X transactional.id=till
sc topic create prices --config cleanup.policy=compact
printf 'tea|1\nmilk|2\n' | kcat -b "$(address data kafka)" -P -t prices -K'|'

# Restricted joining, and a revoked certificate.
sc cert create-ca --expires 18000d
sc cert create-client ada --expires 17000d
sc admission restrict
sc admission admit d
sc tls revoke certs/ada.crt --reason stolen

# Roles, a valid token and a revoked one.
sc access begin --data data --write admin.token
sc role set clerk --grant 'read ledger accounts' --grant 'send documents write.books' --grant backup --token-file admin.token
sc token create clerk --role clerk --token-file admin.token >"$to/clerk.token"
sc token create former --role clerk --token-file admin.token >"$to/revoked.token"
former=$(sc token list --json --token-file admin.token | jq -er '.tokens[] | select(.principal == "former").id')
sc token revoke "$former" --token-file admin.token

# These values must not depend on the date on which a test reads them.
{
    for table in ledger/tables/accounts alarm/tables/rung resources/tables/{resources,properties} documents/tables/history; do
        expect "/v1/apps/$table/rows" '{rows}'
    done
    expect '/v1/apps/caller/tables/results/rows?prefix=completed' '{rows}'
    for list in books/documents{,?by=isbn} 'tagged/documents?by=tag' covers/documents; do
        expect "/v1/collections/$list" '{documents}'
    done
    for partition in orders/partitions/{0,1} prices/partitions/0; do
        expect "/v1/topics/$partition/records?from=0" '{records}'
    done
    expect /v1/apps/alarm/timers '{rows}'
    expect /v1/apps/alarm/timers/failed '{rows: [.rows[] | {key, document: .document | {code, timer}}]}'
    expect '/v1/apps/caller/calls?failed=true' '{calls: [.calls[] | {key, id, request, failure: .failure | {code, result}}]}'
    expect /v1/calls '{paused_endpoints}'
    expect /v1/apps/caller/internal-commands .
    expect '/v1/apps/documents?version=1' '{in_force, versions: [.versions[] | {manifest, config}]}'
    expect /v1/collections/books .
    expect /v1/roles '{roles: [.roles[] | if .built_in then {name, holders} else . end]}'
    expect /v1/admission '{restricted, names}'
    expect /v1/tls/revocations '{revocations}'
    expect /v1/streams/ledger.transfers/consumers/audit '{offset, committed_ms}'
} >"$to/responses.ndjson"
{
    expect_output . tail ledger.transfers
    expect_output 'del(.cursor, .index)' watch ledger accounts --once --from "$feed_start"
} >"$to/outputs.ndjson"
sc replay --from "http://$SEACHANGE_AT" --keep copy --token-file admin.token
sc backup --to backup --token-file admin.token
is_backed_up() { get /v1/status | jq -e '.backup.index == .applied'; }
await is_backed_up
stop data

# Offloaded segments, without and with encryption. Encrypted objects do not compress, so these clusters have no modules.
offload() { # DIRECTORY [FLAG...]
    mkdir "$1-bucket" "$1-continuous"
    start "$1" a --kafka 127.0.0.1:0 --tiering-url "file://$work/$1-bucket" --backup-url "file://$work/$1-continuous" "${@:2}"
    use "$1"
    sc settings set stream-segment-bytes 1KiB
    sc topic create events --config retention.ms=-1 --config remote.storage.enable=true --config local.retention.bytes=1
    for offset in 0 1 2 3; do printf '%01024d\n' $offset | kcat -b "$(address "$1" kafka)" -P -t events; done
    await has_one_segment "$1"
    sc backup --to "$1-backup"
    await is_backed_up
    stop "$1"
}
has_one_segment() { [ "$(find "$1/streams" -path '*events*' -name '*.segment' | wc -l)" = 1 ]; }
sc backup key --out age.key
offload tiered
offload encrypted --tiering-key-file age.key --backup-key-file age.key

# A TypeScript application, and a recording of its commands.
sc app new library --lang typescript
rm library/src/*; cp "$root/sdk/typescript/tests/releases/0.3.0/app.ts" library/src
sc app build library
mkdir typescript; cp -r library/{library.wasm,manifest.toml,client-schemas.json} typescript
start lending a --endpoints-file endpoints.toml; use lending
sc app install typescript
loan='{"title":"Dune","reader":"Ada","tags":["desert"],"dueMs":'$year_2100_ms'}'
sc send library lend "$loan"
sc send library lend "$loan" || true
sc replay --from "http://$SEACHANGE_AT" --app library --from-index "$(after_install library)" --record typescript/library.recording
stop lending receiver

# The client libraries, and the clients that are generated for the ledger.
for language in python:py typescript:ts; do
    project=clients/${language%:*}; mkdir -p "$project"
    generate=(app client "$apps/ledger-1" --lang "${language%:*}")
    sc "${generate[@]}" --library "$project/library" --out "$project/ledger.${language#*:}" \
        --schemas "$root/testing/clients/ledger-schemas.json"
    sc "${generate[@]}" --out "$project/ledger_single.${language#*:}"
done

# Two clusters after a verified takeover: `blue` is fenced and `green` serves.
start blue a --kafka 127.0.0.1:0; use blue; open_accounts
sc topic create orders
echo one | kcat -b "$(address blue kafka)" -P -t orders
start green a --kafka 127.0.0.1:0; use green; sc app install "$apps/ledger-1"
sc migrate start --from "$(address blue http)" --app ledger --follow
sc migrate start --from "$(address blue http)" --topics --follow
sc migrate switch --from "$(address blue http)"
sc send ledger transfer '{"from":"ada","to":"alan","amount":50}'
stop green blue

# The survivor of a cluster that lost its quorum, after a recovery.
start recovered a; use recovered; open_accounts
start lost-b b --join "$(address recovered peer)"
start lost-c c --join "$(address recovered peer)"
three_voters() { curl -sf "$SEACHANGE_AT/v1/status" | jq -e '[.members[] | select(.voter)] | length == 3'; }
await three_voters
sc app install "$apps/counter-wat"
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
sc cert create-node a --host 127.0.0.1
start secured a --ca certs/ca.crt --certificate certs/a.crt; use secured
sc access begin --data secured --ca certs/ca.crt --write secured.token
sc access require --ca certs/ca.crt --token-file secured.token
sc tls require --finalize --ca certs/ca.crt --token-file secured.token
stop secured

digest() { sc replay --data "$1" --json | jq -r 'select(.what == "end").digest'; }
others=(copy blue green recovered restored secured tiered encrypted)
digest data >"$to/digest"
for directory in "${others[@]}"; do echo "$directory $(digest "$directory")"; done >"$to/other-digests"
# Compiled modules are large, and specific to the processor.
rm -rf ./*/lock ./*/module-cache
for file in ./*/log/*.log; do fallocate --dig-holes "$file"; done
archive() { # NAME PATH...
    tar -S --format=gnu --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner -c "${@:2}" | zstd -q -19 >"$to/$1.tar.zst"
}
# One archive, so that the modules that the directories share are stored once.
archive directories data backup continuous "${others[@]}" {tiered,encrypted}-{bucket,continuous,backup} age.key
archive exports documents.ndjson books.ndjson books.csv
archive typescript typescript
archive clients clients
