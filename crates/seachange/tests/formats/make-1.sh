#!/usr/bin/env bash
# Makes the small files of a format that the tests keep: make.sh SEACHANGE DIRECTORY, with the binary of the release that
# wrote the format. data.tar.zst is the data directory of a stopped node, backup.tar.zst a backup of it, ledger.recording its
# first commands, and digest what the binary itself says of the state.
set -euo pipefail
seachange=$(realpath "$1"); mkdir -p "$2"; to=$(realpath "$2")
apps=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../../../../apps")
work=$(mktemp -d); node=
trap '[ -z "$node" ] || kill "$node" 2>/dev/null; rm -rf "$work"' EXIT; cd "$work"
ports() { python3 -c 'import socket
held = [socket.socket() for _ in range(2)]
for s in held: s.bind(("127.0.0.1", 0))
print(*(s.getsockname()[1] for s in held))'; }
read -r http peer < <(ports)
export SEACHANGE_AT=127.0.0.1:$http

# A package of an example application under another version, with or without its table.
package() { # NAME VERSION [WITHOUT-TABLE]
    cp -r "$apps/$1" "$1-as-$2"
    sed -i "s/^version = .*/version = $2/" "$1-as-$2/manifest.toml"
    if [ $# = 3 ]; then sed -i "/^\[\[tables\]\]/,/^name/d" "$1-as-$2/manifest.toml"; fi
    echo "$1-as-$2"
}
command() { # SESSION SEQUENCE APPLICATION COMMAND PAYLOAD
    curl -sf -H "Seachange-Session: $1" -H "Seachange-Sequence: $2" -d "$5" "$SEACHANGE_AT/v1/apps/$3/commands/$4"
    echo
}

"$seachange" serve --name a --data data --http "$SEACHANGE_AT" --peer "127.0.0.1:$peer" >out 2>log & node=$!
until curl -sf -m 5 "$SEACHANGE_AT/readyz" >ready; do kill -0 "$node" || { cat log >&2; exit 1; }; sleep 0.1; done

"$seachange" app install "$apps/ledger-1"
"$seachange" send ledger open '{"id":"ada","owner":"Ada Lovelace","balance":1050}'
"$seachange" send ledger open '{"id":"alan","owner":"Alan Turing","balance":200}'
"$seachange" send ledger transfer '{"from":"ada","to":"alan","amount":50}'
"$seachange" send ledger transfer '{"from":"ada","to":"alan","amount":5000}' || true

# Another command under a sequence that was used.
session=$(curl -sf -X POST "$SEACHANGE_AT/v1/sessions" | grep -o '[0-9]*')
command "$session" 1 ledger open '{"id":"grace","owner":"Grace Hopper","balance":1}'
command "$session" 1 ledger open '{"id":"edsger","owner":"Edsger Dijkstra","balance":1}'

# A table that a version drops and a later one names again.
"$seachange" app install "$apps/counter-wat"
"$seachange" send counter count '"sheep"'
"$seachange" app upgrade counter "$(package counter-wat 2 without)" --finalize
"$seachange" app upgrade counter "$(package counter-wat 3)" --finalize
"$seachange" send counter count '"sheep"'

# A switch that may still be taken back, and rows in both shapes.
last=$("$seachange" status --json | grep -o '"applied": *[0-9]*' | head -1 | grep -o '[0-9]*')
"$seachange" app upgrade ledger "$apps/ledger-2"
"$seachange" send ledger transfer '{"from":"ada","to":"alan","amount":50}'
"$seachange" backup --to backup

kill "$node"; wait "$node" || true; node=
"$seachange" replay --data data --to-index "$last" --app ledger --from-index 8 --record "$to/ledger.recording" >recorded
"$seachange" replay --data data | tee /dev/stderr | grep -o 'digest [0-9a-f-]*;' | grep -o '[0-9a-f-]*[0-9a-f]' | tail -1 >"$to/digest"
rm -f data/lock
for file in data/log/*.log; do fallocate --dig-holes "$file"; done
for part in data backup; do
    tar -S --format=gnu --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner -c "$part" | zstd -q --ultra -22 >"$to/$part.tar.zst"
done
