import http.client
import ipaddress
import json
import socket
import ssl
import threading
import time
import urllib.parse
from typing import Any, Dict, List, Literal, Optional, TypedDict


class Refused(Exception):
    """The application declined the command; `reply` says why."""

    def __init__(self, reply: Any):
        super().__init__(json.dumps(reply))
        self.reply = reply


class Failed(Exception):
    """What was asked was not done, or nobody knows: `code` is explained at /v1/errors/CODE of every node."""

    def __init__(self, code: str, detail: str):
        super().__init__(f"{code}: {detail}")
        self.code = code


class _Connection:
    """Sends commands in a session: each is applied once, however often it has to be sent."""

    def __init__(
        self, at: str = "127.0.0.1:7070", seconds: float = 30, *, token: Optional[str] = None, ca_file: Optional[str] = None
    ):
        self._credentials = {} if token is None else {"Authorization": f"Bearer {token.strip()}"}
        if token is not None and not all("!" <= letter <= "~" for letter in token.strip() or " "):
            raise ValueError("invalid token: a token is a single word of printable ASCII characters")
        self._addresses = [self._url(address.strip(), ca_file) for address in at.split(",") if address.strip()]
        has_tls = any(address.scheme == "https" for address in self._addresses)
        self._tls = ssl.create_default_context(cafile=ca_file) if has_tls else None
        self._seconds = seconds
        self._lock = threading.Lock()
        self._session: Optional[int] = None
        self._sequence = 0
        self._used = 0.0

    def _url(self, address: str, ca_file: Optional[str]) -> urllib.parse.SplitResult:
        url = urllib.parse.urlsplit(address if "://" in address else f"//{address}")
        try:
            is_loopback = ipaddress.ip_address(url.hostname or "").is_loopback
        except ValueError:
            is_loopback = url.hostname == "localhost"
        needs_tls = ca_file is not None or (bool(self._credentials) and not is_loopback)
        if url.scheme not in ("", "http", "https") or "@" in url.netloc:
            raise ValueError("invalid address: use HOST:PORT or https://HOST:PORT")
        if url.scheme == "http" and needs_tls:
            raise ValueError(f"{address} does not use TLS, which the CA or the token requires: use https://")
        return url._replace(scheme=url.scheme or ("https" if needs_tls else "http"), path=url.path.rstrip("/"))

    def _claim(self) -> Dict[str, str]:
        with self._lock:
            # Sessions are forgotten after half an hour without use.
            if self._session is None or time.monotonic() - self._used > 1200:
                self._session = self._ask("POST", "/v1/sessions")["session"]
            self._used = time.monotonic()
            self._sequence += 1
            return {"Seachange-Session": str(self._session), "Seachange-Sequence": str(self._sequence)}

    def _command(self, app: str, name: str, version: int, payload: Any) -> Any:
        path = f"/v1/apps/{app}/commands/{name}?version={version}"
        claim = self._claim()
        try:
            answer = self._ask("POST", path, json.dumps(payload), claim)
        except Failed as error:
            if error.code == "session_expired" and str(self._session) == claim["Seachange-Session"]:
                # Nobody knows whether it was done. The next command has a session of its own.
                self._session = None
            raise
        if answer["outcome"] == "refused":
            raise Refused(answer.get("reply"))
        return answer.get("reply")

    def _query(self, app: str, name: str, payload: Any) -> Any:
        body = None if payload is None else json.dumps(payload)
        answer = self._ask("POST", f"/v1/apps/{app}/queries/{name}", body)
        if answer["outcome"] == "refused":
            raise Refused(answer.get("answer"))
        return answer.get("answer")

    def _row(self, app: str, table: str, key: str, version: int) -> Any:
        try:
            path = f"/v1/apps/{app}/tables/{table}/rows/{urllib.parse.quote(key, safe='')}"
            row = self._ask("GET", path, headers={"Seachange-App-Version": str(version)})
        except Failed as error:
            if error.code == "row_not_found":
                return None
            raise
        return row["document"]

    def _ask(self, method: str, path: str, body: Optional[str] = None, headers: Optional[Dict[str, str]] = None) -> Any:
        until = time.monotonic() + self._seconds
        headers = {"Content-Type": "application/json", **(headers or {})}
        headers.update(self._credentials)
        # A silent address must leave time for the others. The limit doubles after each timeout.
        count = len(self._addresses)
        limit = self._seconds if count == 1 else min(2.0, self._seconds / 2.0 ** min(count, 7))
        # Whether an attempt ended without a node's response. A later rejection then says nothing about that attempt.
        has_doubt = False

        def doubted(failed: Failed) -> Failed:
            if has_doubt and "Seachange-Session" in (headers or {}) and failed.code != "unavailable":
                return Failed("outcome_unknown", f"an earlier attempt may have been applied; the retry failed: {failed}")
            return failed

        while True:
            failed = Failed("unavailable", "no address is known")
            for address in self._addresses:
                timeout = max(min(limit, until - time.monotonic()), 0.05)
                connection = http.client.HTTPConnection(address.netloc, timeout=timeout)
                if address.scheme == "https":
                    connection = http.client.HTTPSConnection(address.netloc, timeout=timeout, context=self._tls)
                try:
                    connection.request(method, address.path + path, None if body is None else body.encode(), headers)
                    answer = connection.getresponse()
                    text = answer.read()
                except (OSError, http.client.HTTPException) as error:
                    failed = Failed("unavailable", f"{address.netloc}: {error}")
                    has_doubt |= not isinstance(error, ConnectionRefusedError)
                    if isinstance(error, socket.timeout):
                        limit = min(limit * 2, self._seconds)
                    continue
                finally:
                    connection.close()
                try:
                    problem = json.loads(text)
                    if answer.status < 300:
                        self._addresses = sorted(self._addresses, key=lambda other: other != address)
                        return problem
                    failed = Failed(problem["code"], problem.get("detail", ""))
                except (ValueError, KeyError, TypeError):
                    failed = Failed("unavailable", f"{address.netloc}: status {answer.status} is not from a node")
                    # A proxy's page. Every request here is a read, opens a session or is in one, so a retry is safe.
                    if answer.status < 300 or answer.status >= 500 or answer.status in (408, 429):
                        has_doubt = True
                        continue
                if answer.status in (401, 403, 429):
                    raise doubted(failed)
                # Nothing was done, or what was done is not done again: another node may know more.
                if answer.status not in (502, 503, 504):
                    raise failed
                has_doubt |= answer.status != 503
            if time.monotonic() > until:
                raise doubted(failed)
            time.sleep(0.1)
