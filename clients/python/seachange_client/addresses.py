"""Parses the addresses of nodes, and decides which of them use TLS."""

import ipaddress
from collections.abc import Sequence
from dataclasses import dataclass
from urllib.parse import urlsplit

DEFAULT_PORT = 7070


@dataclass(frozen=True)
class Address:
    is_tls: bool
    host: str
    port: int
    # The path under which a proxy serves the API, without a trailing slash.
    prefix: str

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{'https' if self.is_tls else 'http'}://{host}:{self.port}{self.prefix}"


def parse_addresses(at: str | Sequence[str], *, has_tls: bool, has_token: bool) -> list[Address]:
    """Raises `ValueError` if an address is invalid, or would expose the token."""
    texts = [text.strip() for text in (at.split(",") if isinstance(at, str) else at)]
    addresses = [_parse(text, has_tls, has_token) for text in texts if text]
    if not addresses:
        raise ValueError("no address was given: specify HOST:PORT or the URL of at least one node")
    return list(dict.fromkeys(addresses))


def _parse(text: str, has_tls: bool, has_token: bool) -> Address:
    if "@" in text:
        raise ValueError("an address must not contain credentials: pass a token instead")
    invalid = ValueError(f"{text!r} is not a valid address: use HOST:PORT or https://HOST:PORT")
    try:
        url = urlsplit(text if "://" in text else f"//{text}")
        port = url.port
    except ValueError:
        raise invalid from None
    is_printable = text.isascii() and text.isprintable() and " " not in text
    if not is_printable or not url.hostname or url.scheme not in ("", "http", "https") or url.query or url.fragment:
        raise invalid
    needs_tls = has_tls or (has_token and not _is_loopback(url.hostname))
    if url.scheme == "http" and needs_tls:
        raise ValueError(f"{text} does not use TLS, which the certificates or the token require: use https://")
    if port is None:
        port = {"http": 80, "https": 443}.get(url.scheme, DEFAULT_PORT)
    return Address(needs_tls or url.scheme == "https", url.hostname, port, url.path.rstrip("/"))


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
