"""The bucket for tiered storage, and the flags that make a node use it."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from json import dumps
from pathlib import Path
from tempfile import TemporaryDirectory

from processes import free_ports, running, until

ACCESS_KEY, SECRET_KEY = "test-access-key", "test-secret-key"
SERVICES = ("master", "volume", "filer", "s3")


@dataclass(frozen=True)
class Bucket:
    description: str
    node_flags: list[str]


@contextmanager
def bucket(place: Path) -> Iterator[Bucket]:
    """Yields an S3 bucket on loopback if SeaweedFS's `weed` is on the PATH, and a directory otherwise."""
    with TemporaryDirectory(dir=place) as directory:
        if weed := shutil.which("weed"):
            with seaweedfs(weed, Path(directory)) as url:
                credentials = Path(directory, "credentials")
                credentials.write_text(f"AWS_ACCESS_KEY_ID={ACCESS_KEY}\nAWS_SECRET_ACCESS_KEY={SECRET_KEY}\n")
                flags = ["--tiering-url", url, "--tiering-credentials-file", str(credentials)]
                yield Bucket("S3 (SeaweedFS on loopback)", flags)
        else:
            yield Bucket("a directory (weed was not found)", ["--tiering-url", Path(directory).as_uri()])


@contextmanager
def seaweedfs(weed: str, directory: Path) -> Iterator[str]:
    keys = [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}]
    identity = {"name": "test", "credentials": keys, "actions": ["Admin"]}
    (directory / "s3.json").write_text(dumps({"identities": [identity]}))
    ports = iter(free_ports(2 * len(SERVICES)))
    http, grpc = ({service: next(ports) for service in SERVICES} for _ in range(2))
    command = [weed, "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1"]
    command += ["-master.telemetry=false", "-master.peers=none", "-master.volumeSizeLimitMB=1024"]
    command += ["-volume.max=64", "-volume.minFreeSpace=0", "-filer", "-filer.localSocket=filer.sock"]
    command += ["-s3", "-s3.config=s3.json", "-s3.localSocket=s3.sock", "-s3.port.iceberg=0"]
    for service in SERVICES:
        command += [f"-{service}.port={http[service]}", f"-{service}.port.grpc={grpc[service]}"]
    log, environment = directory / "log", {"HOME": str(directory), "TMPDIR": str(directory)}
    try:
        with running(command, log, environment):
            until("SeaweedFS", lambda: "Start Seaweed S3 API Server" in log.read_text(), 120)
            shell = [weed, "shell", f"-master=127.0.0.1:{http['master']}.{grpc['master']}"]
            create = b"s3.bucket.create -name bench\n"
            subprocess.run(shell, input=create, cwd=directory, env=environment, capture_output=True, check=True)
            yield f"s3://bench/topics?endpoint=http://127.0.0.1:{http['s3']}"
    finally:
        # SeaweedFS has no flag for the paths of these sockets.
        for service in SERVICES:
            Path(f"/tmp/seaweedfs-{service}-grpc-{grpc[service]}.sock").unlink(missing_ok=True)
