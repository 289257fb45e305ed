# Usage: image.sh ARCHIVE REFERENCE. Unpacks the image, and runs it with a read-only root and its own user and environment.
. "$(dirname "$0")/sandbox.sh"
enter_sandbox "$1"

# skopeo validates the manifest and the digests.
skopeo --insecure-policy --tmpdir /tmp copy --quiet "oci-archive:$(basename "$1"):$2" oci:layout:test
umoci unpack --image layout:test bundle
process() { jq --raw-output ".process | $1" bundle/config.json; }
root=bundle/rootfs
user=$(process '"\(.user.uid):\(.user.gid)"')
mapfile -t variables < <(process '.env[]')
mapfile -t default_command < <(process '.args[]')

[ "$user" = 65532:65532 ] || fail "the image runs as $user"
[ "${default_command[*]}" = "/usr/bin/seachange serve" ] || fail "the image runs ${default_command[*]}"
programs=$(cd $root && find . -path '*bin/*')
[ "$programs" = ./usr/bin/seachange ] || fail "the image contains other programs: $programs"
[ -z "$(find $root -type f -perm /6000)" ] || fail "the image contains a setuid or setgid file"
[ "$(grep -c 'BEGIN CERTIFICATE' $root/etc/ssl/certs/ca-certificates.crt)" -gt 50 ]

for directory in $root $root/tmp $root/var/lib/seachange; do
    mount --bind "$directory" "$directory"
done
mount_kernel_files $root
mount -o remount,bind,ro $root
container=(env -i "${variables[@]}" "$(command -v chroot)" "--userspec=$user" "$root")

demo "${container[@]}" /usr/bin/seachange

"${container[@]}" "${default_command[@]}" >node.log 2>&1 &
node=$!
eventually "${container[@]}" /usr/bin/seachange status --check
"${container[@]}" /usr/bin/seachange app install /usr/share/seachange/examples/ledger-1
kill -TERM $node
wait $node
[ -f $root/var/lib/seachange/owner.secret ] || fail "the node did not use the volume"
