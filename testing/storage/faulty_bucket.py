"""SeaweedFS behind a proxy that fails, cuts or delays selected requests."""

import json
import subprocess
import threading
from collections.abc import Callable
from contextlib import closing, suppress
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from harness import until
from harness.ports import reserved_address
from node import Workspace

# A fault that ends a response after CUT_BYTES. Any other number is a status.
CUT = -1
CUT_BYTES = 8 << 10
ACCESS_KEY, SECRET_KEY = "test-access-key", "test-secret-key"


def start_server(workspace: Workspace) -> str:
    """Starts SeaweedFS with one bucket. Returns the address of its S3 API."""
    directory = workspace.directory / "s3"
    directory.mkdir()
    keys = [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}]
    identity = {"name": "test", "credentials": keys, "actions": ["Admin"]}
    (directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
    command = ["weed", "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]
    command += ["-master.peers=none", "-master.volumeSizeLimitMB=1024", "-volume.max=64", "-volume.minFreeSpace=0"]
    command += ["-filer", "-filer.localSocket=filer.sock", "-s3", "-s3.config=s3.json", "-s3.localSocket=s3.sock"]
    command += ["-s3.port.iceberg=0"]
    ports = {}
    for service in ("master", "volume", "filer", "s3"):
        http, grpc = ports[service] = [workspace.enter_context(reserved_address()).split(":")[1] for _ in range(2)]
        command += [f"-{service}.port={http}", f"-{service}.port.grpc={grpc}"]
        workspace.callback(Path(f"/tmp/seaweedfs-{service}-grpc-{grpc}.sock").unlink, missing_ok=True)
    log, environment = directory / "log", workspace.environment
    with log.open("w") as output:
        process = subprocess.Popen(command, cwd=directory, env=environment, stdout=output, stderr=output)
    workspace.callback(workspace.enter_context(process).kill)
    until("the S3 server", lambda: "Start Seaweed S3 API Server" in log.read_text())
    shell = ["weed", "shell", "-master=127.0.0.1:" + ".".join(ports["master"])]
    subprocess.run(shell, input=b"s3.bucket.create -name backups\n", env=environment, check=True, capture_output=True)
    return f"127.0.0.1:{ports['s3'][0]}"


class FaultyBucket(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, workspace: Workspace) -> None:
        super().__init__(("127.0.0.1", 0), Proxy)
        workspace.enter_context(self)
        self.upstream = start_server(workspace)
        self.url = f"s3://backups/test?endpoint=http://127.0.0.1:{self.server_port}"
        # Receives a request's method and path. It may block.
        self.fault: Callable[[str, str], int | None] = lambda method, path: None
        # The requests that have reached the server.
        self.requests: list[tuple[str, str]] = []
        workspace.environment.update(AWS_ACCESS_KEY_ID=ACCESS_KEY, AWS_SECRET_ACCESS_KEY=SECRET_KEY)
        threading.Thread(target=self.serve_forever, daemon=True).start()
        workspace.callback(self.shutdown)

    def paths(self, method: str, part: str) -> list[str]:
        return [path for verb, path in self.requests if verb == method and part in path]


class Proxy(BaseHTTPRequestHandler):
    server: FaultyBucket

    def log_message(self, *_: object) -> None:
        pass

    def forward(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        fault = self.server.fault(self.command, self.path)
        # Either side may have been killed.
        with suppress(ConnectionError), closing(HTTPConnection(self.server.upstream)) as connection:
            if fault and fault != CUT:
                return self.send_error(fault)
            connection.request(self.command, self.path, body, dict(self.headers))
            response = connection.getresponse()
            content = response.read()
            self.server.requests.append((self.command, self.path))
            self.send_response_only(response.status)
            for name, value in response.getheaders():
                if name.lower() not in ("content-length", "transfer-encoding", "connection"):
                    self.send_header(name, value)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content[:CUT_BYTES] if fault else content)

    do_GET = do_PUT = do_POST = do_DELETE = forward
