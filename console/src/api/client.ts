/** The HTTP client. All of the console's requests pass through `send`. */

import { ApiError, errorOfResponse } from "./error";
import { parseExact, parseJson } from "./json";
import { currentToken } from "./token";
import type { Method, Path, Reply, Request, RequestOptions } from "./types";

const READ_TIMEOUT_MS = 15_000;
const WRITE_TIMEOUT_MS = 60_000;

type Value = string | number | boolean | Uint8Array;
type Values = Record<string, Value | null | undefined>;

interface UntypedRequest extends RequestOptions {
  path?: Values;
  query?: Values;
  body?: unknown;
}

export interface RawResponse {
  status: number;
  headers: Headers;
  body: ArrayBuffer;
  text(): string;
}

/** Percent-encodes a parameter. Pass bytes for a key that may not be UTF-8. */
function encode(value: Value): string {
  if (!(value instanceof Uint8Array)) {
    return encodeURIComponent(value);
  }
  const escape = (byte: number): string =>
    byte < 0x80 ? encodeURIComponent(String.fromCharCode(byte)) : `%${byte.toString(16)}`;
  return Array.from(value, escape).join("");
}

/** Returns the URL of an API path. The console is at `PREFIX/ui/`, and the API at `PREFIX/v1/`. */
export function apiUrl(template: string, path: Values = {}, query: Values = {}): string {
  const filled = template.replace(/\{(\w+)\}/g, (_match, name: string) => {
    const segment = encode(path[name] ?? "");
    // A browser resolves these segments even if they are percent-encoded, so the request would reach another route.
    if (["", ".", ".."].includes(segment)) {
      throw new ApiError("malformed", 0, `A browser cannot send the ${name} "${segment}" in a URL. Use the CLI.`);
    }
    return segment;
  });
  const pairs = Object.entries(query).flatMap(([name, value]) =>
    value === undefined || value === null ? [] : [`${name}=${encode(value)}`],
  );
  return `..${filled}${pairs.length > 0 ? "?" : ""}${pairs.join("&")}`;
}

/** Sends a request, and returns the unparsed response. Throws an `ApiError` unless the status is 2xx. */
export async function send<M extends Method, P extends Path<M>>(
  method: M,
  template: P,
  typedRequest?: Request<M, P>,
): Promise<RawResponse> {
  const request = (typedRequest ?? {}) as UntypedRequest;
  const url = apiUrl(template, request.path, request.query);
  const headers = new Headers(request.headers);
  const token = currentToken();
  if (token !== undefined && !headers.has("authorization")) {
    headers.set("authorization", `Bearer ${token}`);
  }
  if (request.body !== undefined && !headers.has("content-type")) {
    headers.set("content-type", request.body instanceof Blob ? "application/octet-stream" : "application/json");
  }
  const timeout = AbortSignal.timeout(request.timeoutMs ?? (method === "get" ? READ_TIMEOUT_MS : WRITE_TIMEOUT_MS));
  let response: Response;
  let body: ArrayBuffer;
  try {
    response = await fetch(url, {
      method: method.toUpperCase(),
      headers,
      body: request.body instanceof Blob ? request.body : JSON.stringify(request.body),
      cache: "no-store",
      mode: "same-origin",
      // Under the page's own policy, no-referrer, a browser may send "Origin: null", which the node rejects.
      referrerPolicy: "same-origin",
      redirect: "error",
      signal: request.signal ? AbortSignal.any([request.signal, timeout]) : timeout,
    });
    body = await response.arrayBuffer();
  } catch {
    request.signal?.throwIfAborted();
    throw new ApiError(
      "unreachable",
      0,
      timeout.aborted ? "The node did not respond in time." : "The node is unreachable.",
    );
  }
  const text = (): string => new TextDecoder().decode(body);
  if (!response.ok) {
    throw errorOfResponse(response.status, text());
  }
  return { status: response.status, headers: response.headers, body, text };
}

function jsonCall<M extends Method>(method: M) {
  return async <P extends Path<M>>(template: P, request?: Request<M, P>): Promise<Reply<M, P>> => {
    const text = (await send(method, template, request)).text();
    const parse = request?.exact ? parseExact : parseJson;
    return (text === "" ? null : parse(text)) as Reply<M, P>;
  };
}

/** Sends a request, and returns its JSON response. */
export const api = {
  get: jsonCall("get"),
  post: jsonCall("post"),
  put: jsonCall("put"),
  patch: jsonCall("patch"),
  delete: jsonCall("delete"),
};
