#!/usr/bin/env bash
# Creates the fixtures of release 0.4.0. README.md describes them.
# Usage: make-4.sh SEACHANGE DIRECTORY. Requires curl, jq, kcat, npm, wat2wasm (Debian: wabt), zstd, and
# confluent-kafka in PYTHONPATH.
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
# Copies an example as the package NAME-VERSION, and edits its manifest.
variant() { # EXAMPLE NAME VERSION [SED_SCRIPT]
    mkdir "$2-$3"; cp "$apps/$1"/{*.wasm,manifest.toml} "$2-$3"
    sed -i -e "s/^application = .*/application = \"$2\"/; s/^version = .*/version = $3/; s/ledger\.transfers/$2.transfers/" \
        -e "${4:-}" "$2-$3/manifest.toml"
}
# Installs version 1 of a ledger with one account.
install_ledger() { # NAME
    sc app install "$1-1"
    sc send "$1" open '{"id":"ada","owner":"Ada Lovelace","balance":13}'
}
revert() { sc change revert "$(sc app show "$1" --json | jq -e .reversible)"; }

# Calls go to this node's health route.
start receiver a
printf '[receiver]\nurl = "http://%s"\napplications = ["caller"]\n' "$(address receiver http)" >endpoints.toml

mkdir continuous
start data a --kafka 127.0.0.1:0 --endpoints-file endpoints.toml --backup-url "file://$work/continuous"; use data
open_accounts
sc send ledger transfer '{"from":"ada","to":"alan","amount":5000}' || true
sc replay --from "http://$SEACHANGE_AT" --app ledger --from-index "$(after_install ledger)" --record "$to/ledger.recording"
sc migrate export --app ledger --out "$to/ledger.ndjson"
sc app install "$apps/counter-wat"
sc send counter count '"sheep"'
# Version 2 of the ledger cannot represent the note.
echo '{"table":"accounts","key":"grace","document":{"owner":"Grace Hopper","balance":100,"note":"admiral"}}' >grace.ndjson
sc migrate start --from grace.ndjson --app ledger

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
sc send ledger transfer '{"from":"grace","to":"fees","amount":9}'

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
for compression in gz zst; do sc migrate export --app ledger --out "accounts.ndjson.$compression"; done

# A committed transaction, and a compacted topic.
printf 'k|three\n' | kcat -b "$(address data kafka)" -P -t orders -p 1 -K'|' -X transactional.id=till
sc topic create prices --config cleanup.policy=compact --config min.compaction.lag.ms=0
printf 'tea|1\nmilk|2\n' | kcat -b "$(address data kafka)" -P -t prices -K'|'

# Topic defaults, and the summaries of a compacted topic's records.
sc topic defaults --config retention.ms=-1
printf 'tea|3\n' | kcat -b "$(address data kafka)" -P -t prices -K'|'
is_compacted() { get '/v1/topics/prices/partitions/0/records?from=0' | jq -e '.records | length == 2'; }
await is_compacted

# An open step with a shared table, and a row that the new version wrote.
sc app upgrade resources "$apps/resources-3"
sc send resources import '[{"id":"db","kind":"server","properties":{"cores":"2"}}]'

# A reverted conversion of a collection with a reverted and a displaced value, and an open one that drops a field.
put pets '{}'
sc collection convert pets --up '.state = (.state // "new")' --down '.state |= (if . == "booked" then "new" end) | del(.chip)'
put pets/documents/rex '{"state":"booked","chip":7}'
sc collection convert pets --revert
put pets/documents/rex '{"state":"sold"}'
put authors '{}'
put authors/documents/austen '{"name":"Jane Austen","born":1775}'
sc collection convert authors --up '{writer: .name}' --down '{name: .writer}'

# Row schemas, the marker of a reverted version's field, and a replaced version with a chain.
for version in 1 2; do variant ledger-1 savings $version 's/^name = "accounts"/&\nschema = "row.json"/'; done
schema() { printf '{"type":"object","properties":{"owner":{},"balance":{"type":"integer"}%s}}' "$1"; }
schema '' >savings-1/row.json
schema ',"note":{}' >savings-2/row.json
for version in 3 4; do variant ledger-2 savings $version 's/^converts/chain/'; done
install_ledger savings
sc app upgrade savings savings-2
revert savings
sc app upgrade savings savings-3
sc app upgrade savings savings-4 --replace

# An open rename, an open move that drops a field, and an upgrade that is blocked by its row check.
for name in renamed moved checked; do variant ledger-1 $name 1; install_ledger $name; done
move='s/^name = "accounts"/name = "wallets"\n[[moves]]\nfrom = "accounts"\nto = "wallets"'
variant ledger-1 renamed 2 "$move/"
variant ledger-1 moved 2 "$move"'\ndocument = ".document | del(.owner)"\nback = ".document | .owner = \\"unknown\\""/'
variant ledger-3 checked 2
sc app upgrade renamed renamed-2
sc app upgrade moved moved-2
if sc app upgrade checked checked-2; then exit 1; fi

# A reverted move, with the value that only the new table can represent.
variant ledger-1 unmoved 1 's/^name = "accounts"/name = "wallets"/'
variant ledger-1 unmoved 2
cat >>unmoved-2/manifest.toml <<'TOML'
[[moves]]
from = "wallets"
to = "accounts"
document = '.document | .owner = "unknown"'
back = '.document | del(.owner)'
TOML
sc app install unmoved-1
sc app upgrade unmoved unmoved-2
sc send unmoved open '{"id":"ada","owner":"Ada Lovelace","balance":13}'
revert unmoved

# A call that only a reverted version can handle, and a timer whose payload is malformed.
variant caller-wat caller 2 '$a[[commands]]\nname = "report"\ninternal = true'
sc app upgrade caller caller-2
call held report
revert caller
mkdir strict; sed 's/"alarm"/"strict"/' alarm/manifest.toml >strict/manifest.toml
# Command `ring` returns the 21 bytes at address 64.
sed -e 's/^  (data (i32.const 8) "rung")/& (data (i32.const 64) "\\01{\\"code\\":\\"malformed\\"}")/' \
    -e 's/^    (call $empty_reply))/    (select (call $empty_reply) (i64.const 0x4000000015) (local.get $is_set)))/' \
    alarm/alarm.wat >strict/alarm.wat
wat2wasm strict/alarm.wat -o strict/alarm.wasm
sc app install strict
sc send strict set '{"at_ms":1,"command":"ring","payload":"unreadable"}'
await prints malformed sc app timers failed strict

# An idempotency key. It expires, so a test sets its node's clock to the recorded time.
sc settings set idempotency-key-seconds 30d
curl -sSf -H 'idempotency-key: first' -H 'content-type: application/json' -d '"keyed"' \
    "$SEACHANGE_AT/v1/apps/counter/commands/count" >keyed-reply

# A snapshot of the storage engine's files, in the data directory and in the continuous backup.
sc backup snapshot
sc backup scrub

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

# A Kafka ACL that no grant can express.
python3 - "$(address data kafka)" "$(cat admin.token)" <<'PYTHON'
import sys

from confluent_kafka.admin import AclBinding, AdminClient

sasl = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "admin"}
admin = AdminClient({"bootstrap.servers": sys.argv[1], "sasl.password": sys.argv[2], **sasl})
acl = AclBinding("topic", "orders", "prefixed", "User:packer", "*", "read", "allow")
admin.create_acls([acl])[acl].result(60)
PYTHON

# These values must not depend on the date on which a test reads them.
{
    for table in ledger/tables/accounts alarm/tables/rung resources/tables/{resources,property_sets} documents/tables/history \
        documents/tables/{pets,authors} {savings,checked}/tables/accounts {renamed,moved,unmoved}/tables/wallets; do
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
    for app in alarm strict; do
        expect /v1/apps/$app/timers/failed '{rows: [.rows[] | {key, document: .document | {code, timer}}]}'
    done
    for table in {ledger,unmoved}/tables/accounts documents/tables/pets; do
        expect "/v1/apps/$table/remainders" '{values} | select(.values != [])'
    done
    for app in ledger unmoved documents; do expect /v1/apps/$app/remainders '{remainders}'; done
    for app in resources savings; do expect /v1/apps/$app/internal-commands .; done
    for app in resources savings renamed moved checked caller; do expect /v1/apps/$app '{in_force, reversible, change}'; done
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
    expect_output . topic defaults
    expect_output 'del(.index)' role check packer follow orders-eu
    expect_output 'del(.cursor, .index)' watch ledger accounts --once --from "$feed_start"
} >"$to/outputs.ndjson"
sc replay --from "http://$SEACHANGE_AT" --keep copy --token-file admin.token
sc backup --to backup --token-file admin.token
is_backed_up() { get /v1/status | jq -e '.backup.index == .applied'; }
await is_backed_up
stop data
jq -n --argjson reply "$(cat keyed-reply)" '{time_ms: (now * 1000 | ceil), $reply}' >"$to/idempotency-key.json"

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
    sc backup snapshot
    sc backup scrub
    await is_backed_up
    stop "$1"
}
has_one_segment() { [ "$(find "$1/streams" -path '*events*' -name '*.segment' | wc -l)" = 1 ]; }
sc backup key --out age.key
offload tiered --backup-copy-offloaded
offload encrypted --tiering-key-file age.key --backup-key-file age.key

# Large rows in a blob file of the storage engine, and a snapshot that lists that file.
mkdir large-continuous
start large a --kafka 127.0.0.1:0 --backup-url "file://$work/large-continuous"; use large
sc topic create scans --config cleanup.policy=compact
sc backup snapshot
for key in 0 1 2 3 4; do printf '%d|%0900000d\n' $key $key; done | kcat -b "$(address large kafka)" -P -t scans -K'|'
sc backup snapshot
await is_backed_up
stop large
ls large/snapshots/files-*/blobs/*

# A state that release 0.3.0 created, and that this release has converted.
mkdir level-3; tar --zstd -xf "$here/3/supplement.tar.zst" -C level-3 origin; mv level-3/origin converted
start converted a; use converted
await sc level raise
is_converted() { sc send counter count '"goats"' && sc verify && [ -d converted/state/tree ]; }
await is_converted
stop converted

# A TypeScript application, and a recording of its commands.
sc app new hotel --lang typescript
rm hotel/src/*; cp "$root/sdk/typescript/tests/releases/0.4.0/app.ts" hotel/src
sc app build hotel
mkdir typescript; cp -r hotel/{hotel.wasm,manifest.toml,client-schemas.json,schemas} typescript
start lodging a; use lodging
sc app install typescript
for name in Ada Alan; do sc send hotel arrive '{"form":"name='$name'","atMs":'$year_2100_ms'}'; done
sc send hotel celebrate 10
sc replay --from "http://$SEACHANGE_AT" --app hotel --from-index "$(after_install hotel)" --record typescript/hotel.recording
stop lodging receiver

# The client libraries, and the clients that are generated for the ledger.
for language in python:py typescript:ts; do
    project=clients/${language%:*}; mkdir -p "$project"
    generate=(app client "$apps/ledger-1" --lang "${language%:*}")
    sc "${generate[@]}" --library "$project/library" --out "$project/ledger.${language#*:}" \
        --schemas "$root/testing/clients/ledger-schemas.json"
    sc "${generate[@]}" --out "$project/ledger_single.${language#*:}"
done

# Two clusters after a verified takeover that has copied a timer and an idempotency key before its fence: `blue` is
# fenced and `green` serves.
start blue a --kafka 127.0.0.1:0; use blue; open_accounts
sc app install alarm
curl -sSf -H 'idempotency-key: first' -d '{"at_ms":'$year_2100_ms',"command":"ring"}' "$SEACHANGE_AT/v1/apps/alarm/commands/set"
sc topic create orders
echo one | kcat -b "$(address blue kafka)" -P -t orders
start green a --kafka 127.0.0.1:0; use green; sc app install "$apps/ledger-1"
sc app install alarm
for app in ledger alarm; do sc migrate start --from "$(address blue http)" --app $app --follow; done
sc migrate start --from "$(address blue http)" --topics --follow
sc migrate switch --from "$(address blue http)"
sc send ledger transfer '{"from":"ada","to":"alan","amount":50}'
stop green blue

# A cluster that has imported a topic and a group from Kafka.
start broker a --kafka 127.0.0.1:0; use broker
sc topic create invoices --config retention.ms=-1
printf 'k|one\nk|two\n' | kcat -b "$(address broker kafka)" -P -t invoices -K'|'
kcat -b "$(address broker kafka)" -X auto.offset.reset=earliest -c 2 -G billing invoices
start imported a --kafka 127.0.0.1:0; use imported
sc migrate start --from "kafka://$(address broker kafka)" --include-topic invoices
sc migrate switch --from "kafka://$(address broker kafka)"
sc migrate finalize
stop imported broker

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
sc restore --from backup --data restored --json | jq -er .digest >"$to/backup-digest"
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
first=$(after_install whoami)
sc access begin --data callers --write callers.token
sc role set visitor --grant 'send whoami identify' --token-file callers.token
for name in ada alan; do sc token create $name --role visitor --token-file callers.token >$name.token; done
sc send whoami identify '{}' --token-file ada.token | grep ada
sc send whoami identify '{}'
sc send whoami identify '{}' --token-file alan.token | grep alan
sc replay --from "http://$SEACHANGE_AT" --app whoami --from-index "$first" --record whoami.recording --token-file callers.token
stop callers

digest() { sc replay --data "$1" --json | jq -r 'select(.what == "end").digest'; }
others=(copy blue green recovered restored secured tiered encrypted large converted imported transactions origin transformed callers)
digest data >"$to/digest"
for directory in "${others[@]}"; do echo "$directory $(digest "$directory")"; done >"$to/other-digests"
# Compiled modules are large, and specific to the processor.
rm -rf ./*/lock ./*/module-cache
for file in ./*/log/*.log; do fallocate --dig-holes "$file"; done
archive() { # NAME PATH...
    tar -S --format=gnu --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner -c "${@:2}" | zstd -q -19 >"$to/$1.tar.zst"
}
# One archive, so that the modules that the directories share are stored once.
archive directories data backup continuous "${others[@]}" {tiered,encrypted}-{bucket,continuous,backup} age.key \
    large-continuous migration.json whoami whoami.recording
archive exports documents.ndjson books.ndjson books.csv accounts.ndjson.{gz,zst}
archive typescript typescript
archive clients clients
