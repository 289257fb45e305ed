// Parses the addresses of nodes, and decides which of them use TLS.

const DEFAULT_PORT = 7070;

/** Returns base URLs without a trailing slash. Throws if an address is invalid, or would expose the token. */
export function parseAddresses(at: string | readonly string[], uses: { tls: boolean; token: boolean }): string[] {
  const texts = (typeof at === "string" ? at.split(",") : at).map((text) => text.trim()).filter(Boolean);
  if (texts.length === 0) {
    throw new TypeError("no address was given: specify HOST:PORT or the URL of at least one node");
  }
  return [...new Set(texts.map((text) => parse(text, uses)))];
}

function parse(text: string, uses: { tls: boolean; token: boolean }): string {
  if (text.includes("@")) throw new TypeError("an address must not contain credentials: pass a token instead");
  const hasScheme = text.includes("://");
  const plain = toUrl(text, hasScheme ? text : `http://${text}`);
  const isLoopback = /^(localhost|127(\.\d+){3}|\[::1\])$/.test(plain.hostname);
  const needsTls = uses.tls || (uses.token && !isLoopback);
  if (hasScheme && needsTls && plain.protocol === "http:") {
    throw new TypeError(`${text} does not use TLS, which the certificates or the token require: use https://`);
  }
  const url = !hasScheme && needsTls ? toUrl(text, `https://${text}`) : plain;
  if (!hasScheme && !/^[^/]*:\d+(\/|$)/.test(text)) url.port = String(DEFAULT_PORT);
  return url.origin + url.pathname.replace(/\/+$/, "");
}

function toUrl(address: string, text: string): URL {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (!url || !["http:", "https:"].includes(url.protocol) || url.search || url.hash) {
    throw new TypeError(`${JSON.stringify(address)} is not a valid address: use HOST:PORT or https://HOST:PORT`);
  }
  return url;
}
