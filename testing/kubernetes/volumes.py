"""Provides a pod's volumes as directories, with the owners and modes that a kubelet would give them."""

import base64
import os
import stat
from pathlib import Path

from control_plane import Object
from sandbox import WORK


def claim_directory(claim: Object) -> Path:
    """Returns the directory of a PersistentVolumeClaim. A new one resembles an empty ext4 file system."""
    directory = WORK / "volumes" / f"{claim['metadata']['name']}-{claim['metadata']['uid']}"
    if not directory.exists():
        (directory / "lost+found").mkdir(mode=0o700, parents=True)
    return directory


def apply_fs_group(directory: Path, security: Object) -> None:
    """Gives the pod's fsGroup access to a volume."""
    group = security.get("fsGroup")
    if group is None or (security.get("fsGroupChangePolicy") == "OnRootMismatch" and directory.stat().st_gid == group):
        return
    for path in [directory, *directory.rglob("*")]:
        os.chown(path, -1, group)
        path.chmod(path.stat().st_mode | (stat.S_ISGID | 0o770 if path.is_dir() else 0o660))


def project_secret(directory: Path, secret: Object, mode: int, security: Object) -> None:
    """Writes or updates a Secret volume. Its files are links through `..data`, which is replaced atomically."""
    version = directory / f"..{secret['metadata']['resourceVersion']}"
    if version.exists():
        return
    version.mkdir(parents=True)
    for key, value in secret["data"].items():
        (version / key).write_bytes(base64.b64decode(value))
        (version / key).chmod(mode)
        os.chown(version / key, 0, security.get("fsGroup", 0))
        if not (directory / key).is_symlink():
            (directory / key).symlink_to(f"..data/{key}")
    (directory / "..new").symlink_to(version.name)
    (directory / "..new").replace(directory / "..data")
