# Functions for the scripts in this directory, which `cargo xtask dist-test` runs as root in new namespaces.
set -euo pipefail

fail() {
    echo "FAILED: $*" >&2
    exit 1
}

# The scripts mount over system directories, so they must never run in the machine's own namespaces.
[ $$ = 1 ] && [ -n "${CHECKOUT:-}" ] || fail "run this script with cargo xtask dist-test"
trap 'echo "FAILED: line $LINENO: $BASH_COMMAND" >&2' ERR
set -E

# Copies the given files to an empty working directory, which disappears with the namespace, and hides the checkout.
enter_sandbox() {
    mount -t tmpfs -o mode=755 tmpfs /run
    mkdir /run/test
    cp -RH --preserve=mode "$@" /run/test
    cd /run/test
    mount -t tmpfs tmpfs "$CHECKOUT"
    mount -t tmpfs tmpfs /tmp
    ip link set lo up
}

# Provides /proc and /dev in a root directory, as a container runtime would.
mount_kernel_files() {
    mkdir -p "$1/proc" "$1/dev"
    mount -t proc proc "$1/proc"
    mount -t tmpfs -o mode=755 tmpfs "$1/dev"
    for device in null zero random urandom; do
        touch "$1/dev/$device"
        mount --bind "/dev/$device" "$1/dev/$device"
    done
}

# Runs the demo with the given command. The demo fails if it finds a lost or duplicated transfer.
demo() {
    "$@" demo --seconds 5 --accounts 100 >demo.log 2>&1 || fail "the demo failed: $(cat demo.log)"
    tail -n 3 demo.log
}

# Repeats a command until it succeeds, for at most two minutes.
eventually() {
    local deadline=$((SECONDS + 120))
    until "$@" >attempt.log 2>&1; do
        [ $SECONDS -lt $deadline ] || fail "$*: $(tail -n 20 ./*.log)"
        sleep 0.5
    done
}
