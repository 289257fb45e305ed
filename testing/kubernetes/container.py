"""Runs the server binary as a container runtime would: unprivileged, in a root directory without a shell."""

import functools
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from sandbox import BINARY, DNS, TIMEOUT_SECONDS, WORK, CommandError, Network, run

ENTRYPOINT = "/usr/bin/seachange"
USER = 65532
DEVICES = ("dev/null", "dev/urandom")


@dataclass(frozen=True)
class Mount:
    source: Path
    target: str
    read_only: bool = False


@functools.cache
def image() -> Path:
    """Returns a directory with the binary, its libraries, and a resolver that uses only the private hosts file."""
    root = WORK / "image"
    libraries = re.findall(r"(/\S+) \(0x", run("ldd", BINARY))
    for source, target in [(str(BINARY), ENTRYPOINT), *((library, library) for library in libraries)]:
        copy = root / target.lstrip("/")
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, copy)
    for directory in ("etc", "dev"):
        (root / directory).mkdir()
    for device in DEVICES:
        (root / device).touch()
    (root / "etc/nsswitch.conf").write_text("hosts: files\n")
    (root / "etc/host.conf").write_text("multi on\n")
    (root / "etc/hosts").symlink_to("/dns/hosts")
    (root / "dev/stdin").symlink_to("/proc/self/fd/0")
    return root


class Container:
    """A read-only root directory with volumes, in which processes can be started."""

    def __init__(self, name: str, network: Network, mounts: Sequence[Mount], user: str, groups: str) -> None:
        self.log = WORK / "logs" / f"{name}.log"
        self.environment: dict[str, str] = {}
        root = Path(tempfile.mkdtemp(prefix=f"{name}-", dir=WORK))
        root.chmod(0o755)
        run("cp", "--archive", "--link", f"{image()}/.", root)
        mounts = [Mount(DNS, "/dns", read_only=True), *mounts]
        for target in ["/proc", *(mount.target for mount in mounts)]:
            (root / target.lstrip("/")).mkdir(parents=True, exist_ok=True)
        run("mount", "--bind", "--read-only", root, root)
        run("mount", "-t", "proc", "proc", root / "proc")
        for device in DEVICES:
            run("mount", "--bind", f"/{device}", root / device)
        for mount in mounts:
            access = "--read-only" if mount.read_only else "--rw"
            run("mount", "--bind", access, mount.source, root / mount.target.lstrip("/"))
        # Absolute paths, because these programs run with the container's PATH.
        nsenter, chroot = (shutil.which(program) or program for program in ("nsenter", "chroot"))
        self._uid = int(user.split(":")[0])
        self._prefix = [nsenter, f"--net=/run/netns/{network.name}"]
        self._prefix += [chroot, f"--userspec={user}", f"--groups={groups}", str(root)]

    def start(self, command: Sequence[str], environment: dict[str, str]) -> subprocess.Popen[bytes]:
        self.environment = {"PATH": "/usr/bin", **environment}
        with self.log.open("ab") as log:
            return subprocess.Popen(
                [*self._prefix, *command], env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def exec(self, *command: str, stdin: str = "") -> str:
        """Runs another process with the environment of the main one, like `kubectl exec`, and returns its output."""
        reader, writer = os.pipe()
        # runc does the same, so that the container's user can open /dev/stdin.
        os.fchown(reader, self._uid, -1)
        with open(writer, "w") as pipe:
            pipe.write(stdin)
        with open(reader) as pipe:
            result = subprocess.run(
                [*self._prefix, *command],
                env=self.environment,
                stdin=pipe,
                capture_output=True,
                text=True,
                timeout=TIMEOUT_SECONDS,
                check=False,
            )
        if result.returncode != 0:
            raise CommandError(f"{' '.join(command)}: {result.stdout}{result.stderr}")
        return result.stdout

    def succeeds(self, *command: str, stdin: str = "") -> bool:
        """Like `exec`, but returns whether the command succeeded, and logs its output if it did not."""
        try:
            self.exec(*command, stdin=stdin)
        except CommandError as error:
            with self.log.open("a") as log:
                log.write(f"exec {error}\n")
            return False
        return True
