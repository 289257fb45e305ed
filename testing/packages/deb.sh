# Usage: deb.sh PACKAGE. Installs, upgrades, removes and purges the package in a copy-on-write overlay of this system.
# systemd does not run there: the script records the calls of systemctl, and runs the unit's command as its user.
. "$(dirname "$0")/sandbox.sh"
enter_sandbox "$1"
mv ./*.deb first.deb

# Builds a later revision whose configuration file differs.
dpkg-deb --raw-extract first.deb next
sed -i 's/^Version: .*/&.1/' next/DEBIAN/control
echo '# A new comment.' >>next/etc/seachange/node.toml
dpkg-deb -Znone --build next next.deb >/dev/null

root=$PWD/root
mkdir upper work "$root"
mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work "$root"
mkdir -p "$root$CHECKOUT"
for directory in "$CHECKOUT" /run /tmp; do
    mount -t tmpfs tmpfs "$root$directory"
done
mount_kernel_files "$root"
mkdir -p "$root/run/systemd/system"
mv first.deb next.deb "$root/tmp"
# Containers have a policy that suppresses starts and stops, and would hide a faulty script.
rm -f "$root/usr/sbin/policy-rc.d" "$root/usr/bin/systemctl"
printf '#!/bin/sh\necho "$*" >>/run/systemctl.log\n' >"$root/usr/bin/systemctl"
chmod +x "$root/usr/bin/systemctl"
[ ! -e "$root/var/lib/seachange" ] || fail "Seachange is installed on this machine: run the test on another one"

inside() { chroot "$root" "$@"; }
dpkg_inside() { inside dpkg --no-triggers --force-confold "$@" >>dpkg.log 2>&1 || fail "$(cat dpkg.log)"; }
as_service=(chroot "$root" setpriv --reuid=seachange --regid=seachange --clear-groups --no-new-privs)

# Checks the calls of systemctl since the last check, other than reloads of the unit files.
expect_calls() {
    local calls
    calls=$(sed '/daemon-reload/d' "$root/run/systemctl.log")
    [[ $calls == $1 ]] || fail "unexpected calls of systemctl: $calls"
    : >"$root/run/systemctl.log"
}

# Prints the unit's command for a host name.
unit_command() { sed -n "/^ExecStart=/{s///;s/%H/$1/;p}" "$root/usr/lib/systemd/system/seachange.service"; }

start_node() {
    "${as_service[@]}" $(unit_command Host-1.example) >node.log 2>&1 &
    node=$!
    eventually inside seachange status --check
}

stop_node() {
    kill -TERM $node
    wait $node
}

expect_account() {
    eventually inside seachange get ledger accounts ada
    grep -q Lovelace attempt.log
}

data_digest() { (cd "$root/var/lib/seachange" && find . -type f -print0 | sort -z | xargs -0 cksum); }

echo "installation"
dpkg_inside --install /tmp/first.deb
expect_calls ''
[ -z "$(find "$root/etc/systemd" -name seachange.service)" ] || fail "the package enabled the service"
[ "$(inside stat -c '%U:%G %a' /var/lib/seachange)" = "seachange:seachange 700" ]
demo "${as_service[@]}" seachange
start_node
grep -q 'node "host-1"' node.log
inside seachange app install /usr/share/seachange/examples/ledger-1 >/dev/null
inside seachange send ledger open '{"id":"ada","owner":"Ada Lovelace","balance":1}'

echo "upgrade"
echo 'log = "warn"' >>"$root/etc/seachange/node.toml"
dpkg_inside --install /tmp/next.deb
expect_calls ''
grep -q '^log = "warn"' "$root/etc/seachange/node.toml"
expect_account
stop_node
start_node
expect_account
"${as_service[@]}" seachange backup --to /tmp/backup >/dev/null
stop_node
before=$(data_digest)

echo "removal and purge"
dpkg_inside --remove seachange
expect_calls '*stop seachange.service'
[ ! -e "$root/usr/bin/seachange" ] && [ -e "$root/etc/seachange/node.toml" ] || fail "wrong files after the removal"
dpkg_inside --purge seachange
[ ! -e "$root/etc/seachange/node.toml" ]
[ "$(data_digest)" = "$before" ] || fail "the data changed"

echo "reinstallation"
dpkg_inside --install /tmp/first.deb
expect_calls ''
start_node
expect_account
stop_node

echo "restore on a new machine"
dpkg_inside --purge seachange
rm -r "$root/var/lib/seachange"
dpkg_inside --install /tmp/first.deb
"${as_service[@]}" seachange restore --from /tmp/backup --data /var/lib/seachange >restore.log 2>&1
start_node
expect_account
stop_node

echo "three machines with one configuration"
sed -i -E 's/^#(http|peer|join|bootstrap|ca|certificate) =/\1 =/' "$root/etc/seachange/node.toml"
inside sh -c 'cd /tmp && seachange cert create-ca' >/dev/null
ip link add name lan type bridge
ip address add 192.0.2.254/24 dev lan
ip link set dev lan up
rm "$root/etc/hosts"
echo "127.0.0.1 localhost" >"$root/etc/hosts"
number=0
for name in a b c; do
    number=$((number + 1))
    echo "192.0.2.$number $name.example" >>"$root/etc/hosts"
    ip netns add $name
    ip link add to-$name type veth peer name eth0 netns $name
    ip link set to-$name master lan up
    ip -n $name address add 192.0.2.$number/24 dev eth0
    ip -n $name link set eth0 up
    ip -n $name link set lo up
    inside sh -ec "cd /tmp
        seachange cert create-node $name --host $name.example --host localhost
        cp -a /etc/seachange etc-$name
        install -d -o seachange -g seachange -m 700 data-$name
        install -m 644 certs/ca.crt etc-$name/ca.crt
        install -m 644 certs/$name.crt etc-$name/node.crt
        install -m 640 -g seachange certs/$name.key etc-$name/node.key" >/dev/null
done
for name in a b c; do
    # `ip netns exec` also creates a mount namespace.
    ip netns exec $name sh -ec "
        mount --bind $root/tmp/etc-$name $root/etc/seachange
        mount --bind $root/tmp/data-$name $root/var/lib/seachange
        exec ${as_service[*]} $(unit_command $name.example)" >$name.log 2>&1 &
done
cluster=(--at a.example:7070 --ca /tmp/certs/ca.crt)
eventually ip netns exec b chroot "$root" seachange access bootstrap --data /tmp/data-b --write /tmp/admin.token \
    --at localhost:7070 --ca /tmp/certs/ca.crt
has_three_voters() {
    inside seachange status --check "${cluster[@]}" --token-file /tmp/admin.token >status.log &&
        [ "$(grep -cE '^[0-9]+ +[abc] +(leader|follower|voter) ' status.log)" = 3 ]
}
eventually has_three_voters
cat status.log
