"""Runs Azurite on loopback, and inspects its blobs without the client that is being tested."""

import base64
import hmac
import os
import re
import secrets
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import quote, urlencode
from xml.etree import ElementTree

from harness import until
from harness.cluster import TIMEOUT_SECONDS

ACCOUNT = "seachange"
CONTAINER = "objects"
PROGRAM = Path(__file__).resolve().with_name("node_modules") / ".bin/azurite-blob"
# Stops the server even if the test process is killed.
EXIT_WITH_STDIN = 'data:text/javascript,process.stdin.on("end", process.exit).resume()'
# The version determines which fields a signature covers.
SAS_VERSION = "2020-12-06"
SAS_EXPIRY = "2999-01-01T00:00:00Z"


@dataclass(frozen=True)
class Azurite:
    address: str
    key: str
    # Has a line with the URL and the status of each request.
    log: Path

    def url(self, prefix: str) -> str:
        return f"az://{CONTAINER}/{prefix}?account={ACCOUNT}&endpoint=http://{self.address}/{ACCOUNT}"

    def account_sas(self, permissions: str) -> str:
        signature = self._sign(ACCOUNT, permissions, "b", "co", "", SAS_EXPIRY, "", "", SAS_VERSION, "", "")
        return urlencode(dict(sv=SAS_VERSION, ss="b", srt="co", sp=permissions, se=SAS_EXPIRY, sig=signature))

    def container_sas(self, permissions: str) -> str:
        resource = f"/blob/{ACCOUNT}/{CONTAINER}"
        signature = self._sign(permissions, "", SAS_EXPIRY, resource, "", "", "", SAS_VERSION, "c", *[""] * 7)
        return urlencode(dict(sv=SAS_VERSION, sr="c", sp=permissions, se=SAS_EXPIRY, sig=signature))

    def sizes(self, prefix: str) -> dict[str, int]:
        """Returns the size of each blob, by name."""
        page = ElementTree.fromstring(self.request("GET", "", restype="container", comp="list", prefix=prefix))
        assert not page.findtext("NextMarker"), "the listing has several pages"
        return {blob.findtext("Name", ""): int(blob.findtext("*/Content-Length", "")) for blob in page.iter("Blob")}

    def parts(self, name: str) -> int:
        """Returns the number of blocks from which a blob was committed."""
        blocks = self.request("GET", f"/{name}", comp="blocklist", blocklisttype="committed")
        return len(ElementTree.fromstring(blocks).findall("CommittedBlocks/Block"))

    def request(self, method: str, path: str, **parameters: str) -> bytes:
        query = f"{self.account_sas('rwdlc')}&{urlencode(parameters)}"
        with closing(HTTPConnection(self.address, timeout=TIMEOUT_SECONDS)) as connection:
            connection.request(method, f"/{ACCOUNT}/{CONTAINER}{quote(path)}?{query}")
            response = connection.getresponse()
            assert response.status < 300, (response.status, response.read())
            return response.read()

    def _sign(self, *fields: str) -> str:
        return base64.b64encode(hmac.digest(base64.b64decode(self.key), "\n".join(fields).encode(), "sha256")).decode()


@contextmanager
def serve(directory: Path) -> Iterator[Azurite]:
    """Yields a server with one empty container."""
    key, log = base64.b64encode(secrets.token_bytes(64)).decode(), directory / "azurite.log"
    command = ["node", "--import", EXIT_WITH_STDIN, str(PROGRAM), "--blobHost", "127.0.0.1", "--blobPort", "0"]
    command += ["--disableTelemetry", "--inMemoryPersistence"]
    variables = {"PATH": os.environ["PATH"], "AZURITE_ACCOUNTS": f"{ACCOUNT}:{key}"}
    with log.open("w") as out:
        process = subprocess.Popen(command, cwd=directory, env=variables, stdin=subprocess.PIPE, stdout=out, stderr=out)

    def address() -> str | None:
        assert process.poll() is None, log.read_text()
        found = re.search(r"listens on http://(127\.0\.0\.1:\d+)\n", log.read_text())
        return found[1] if found else None

    with process:
        server = Azurite(until("Azurite to listen", address), key, log)
        server.request("PUT", "", restype="container")
        yield server
