# Usage: archive.sh ARCHIVE [GLIBC_DIRECTORY LIBGCC]. Runs the demo from the archive, as an unprivileged user. If
# libraries are given, the root directory contains nothing else.
. "$(dirname "$0")/sandbox.sh"
enter_sandbox "$@"

prefix=root/usr/local
mkdir -p $prefix
tar -xf ./*.tar.xz --strip-components=1 -C $prefix
for file in man/man1/seachange{,-serve,-app-install}.1 bash-completion/completions/seachange \
    zsh/site-functions/_seachange fish/vendor_completions.d/seachange.fish seachange/node.toml \
    doc/seachange/{LICENSE,RUST-NOTICES.html} seachange/examples/ledger-{1,typescript}/{manifest.toml,ledger.wasm}; do
    [ -s "$prefix/share/$file" ] || fail "the archive has no share/$file"
done
grep -q '^ExecStart=/usr/local/bin/seachange ' $prefix/lib/systemd/system/seachange.service
# A crate with a license file, one without, one that only a module contains, and an npm package.
for package in '^wasmtime ' '^openraft ' '^jaq-core ' '^## react '; do
    grep -q "$package" $prefix/share/doc/seachange/THIRD-PARTY-NOTICES.txt || fail "no notice matches $package"
done
if readelf --sections $prefix/bin/seachange | grep -E '\.symtab|\.debug_info'; then
    fail "the binary is not stripped"
fi

if [ $# = 1 ]; then
    demo setpriv --reuid=65534 --regid=65534 --clear-groups $prefix/bin/seachange
else
    mv lib64 root/lib64
    mv libgcc_s.so.1 root/lib64/
    mkdir -m 1777 root/tmp
    mount_kernel_files root
    chroot root /lib64/libc.so.6 | sed -n 1p
    demo chroot --userspec=65534:65534 root /usr/local/bin/seachange
fi
