"""A reverse proxy on loopback. The first segment of a request's path selects a fault.

| Prefix | Behavior |
|---|---|
| /down | Responds to everything with a 502 page. |
| /status-N | Passes the health check, and responds to everything else with a page of that status. |
| /lose-first | Forwards everything, and replaces the first response to each write with a 502 page. |
| /lose-all | Forwards everything, and replaces every response to a write with a 502 page. |
| /lose-token | Like /lose-first, and removes the token from each repeated write. |
| /cut | Breaks a streaming response in the middle of its second line. |
| /expire | Replaces the session of each write whose sequence number is 2 with an unknown one. |
| /level-4 | Forwards everything, and reports cluster level 4. |

`GET /counts` returns the number of requests for each "METHOD PATH".
"""

import http.client
import json
import ssl
from collections import Counter
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

PAGE = b"<html><h1>Not from a node</h1></html>"
HOP_HEADERS = ("host", "connection", "content-length", "transfer-encoding")


class FaultyProxy(ThreadingHTTPServer):
    def __init__(self, node: str, ca_file: Path) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.node = node
        self.tls = ssl.create_default_context(cafile=ca_file)
        self.counts: Counter[str] = Counter()
        self.writes: Counter[tuple[object, ...]] = Counter()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: FaultyProxy

    def handle(self) -> None:
        # Clients disconnect when they time out or stop reading.
        with suppress(ConnectionError):
            super().handle()

    def do_GET(self) -> None:
        fault, _, path = self.path[1:].partition("/")
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        self.server.counts[f"{self.command} {self.path}"] += 1
        if fault == "counts":
            return self.respond(200, json.dumps(self.server.counts).encode())
        if fault == "down":
            return self.respond(502, PAGE)
        if fault.startswith("status-") and path != "healthz":
            return self.respond(int(fault.removeprefix("status-")), PAGE)
        if fault == "level-4" and path == "v1/level":
            return self.respond(200, b'{"level": 4}')
        headers = {name.lower(): value for name, value in self.headers.items() if name.lower() not in HOP_HEADERS}
        if fault == "expire" and headers.get("seachange-sequence") == "2":
            headers["seachange-session"] = "1"
        write = (self.path, body, headers.get("seachange-session"), headers.get("seachange-sequence"))
        if fault == "lose-token" and self.server.writes[write]:
            del headers["authorization"]
        status, response_headers, response = self.forward(f"/{path}", headers, body)
        if self.command != "GET" and path != "v1/sessions":
            self.server.writes[write] += 1
            if fault == "lose-all" or (fault in ("lose-first", "lose-token") and self.server.writes[write] == 1):
                return self.respond(502, PAGE)
        is_cut = fault == "cut" and response.count(b"\n") > 1
        self.respond(status, response, response_headers, response.index(b"\n") + 9 if is_cut else None)

    do_POST = do_PUT = do_DELETE = do_GET

    def forward(self, path: str, headers: dict[str, str], body: bytes) -> tuple[int, dict[str, str], bytes]:
        connection = http.client.HTTPSConnection(self.server.node, timeout=30, context=self.server.tls)
        try:
            connection.request(self.command, path, body or None, headers)
            response = connection.getresponse()
            kept = {name: value for name, value in response.getheaders() if name.lower() not in HOP_HEADERS}
            return response.status, kept, response.read()
        finally:
            connection.close()

    def respond(self, status: int, body: bytes, headers: dict[str, str] | None = None, cut: int | None = None) -> None:
        self.send_response_only(status)
        for name, value in {**(headers or {}), "content-length": str(len(body))}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body[:cut])
        self.close_connection = self.close_connection or cut is not None
