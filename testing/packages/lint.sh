# Usage: lint.sh PACKAGE. Checks the Debian package with lintian, and its unit with systemd-analyze.
. "$(dirname "$0")/sandbox.sh"
enter_sandbox "$1"

lintian --allow-root --fail-on error,warning --tag-display-limit 0 ./*.deb

dpkg-deb --extract ./*.deb contents
unit=$PWD/contents/usr/lib/systemd/system/seachange.service
# The unit refers to the package's binary and manual page.
mount -t overlay overlay -o "lowerdir=$PWD/contents/usr:/usr" /usr
# `verify` only warns about an unknown key or an invalid value, so any output is a failure.
problems=$(systemd-analyze verify --recursive-errors=no "$unit" 2>&1) || fail "$problems"
[ -z "$problems" ] || fail "$problems"
# The threshold is in tenths: the exposure level must be at most 2.0 out of 10.
systemd-analyze security --offline=true --threshold=20 "$unit" | tail -n 1
