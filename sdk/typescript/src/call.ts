import type { Context } from "./context.js";
import { command, type Command, type CommandOptions } from "./handler.js";
import { native } from "./native.js";
import { ANYTHING, nested, s, Schema, type Json } from "./schema.js";

/** The methods of `Uint8Array` that the runtime has, but that ES2023 does not declare. */
type Base64Bytes = Uint8Array & { toBase64(): string };
type Base64Constructor = typeof Uint8Array & { fromBase64(text: string): Uint8Array };

interface Request {
  /** One of the application's `endpoints`. The operator configures its URL. */
  endpoint: string;
  /** The default is `POST`. */
  method?: "GET" | "HEAD" | "POST" | "PUT" | "PATCH" | "DELETE";
  /** The percent-encoded path and query, which are appended to the endpoint's URL. */
  path?: string;
  headers?: Record<string, string>;
  /** The body as JSON. Set at most one of `json` and `body`. */
  json?: Json;
  body?: string | Uint8Array;
  /** The deadline, in milliseconds from now. The default is one day. */
  withinMs?: number;
  /** Whether the request must never be sent twice. Every response is then final. */
  atMostOnce?: boolean;
  /** The response headers to return, besides `content-type`. */
  responseHeaders?: string[];
}

/** An HTTP call. The handler in `then` receives its result, together with `context`. */
export type Call<C> = Request & ({ then: ResultHandler<C>; context: NoInfer<C> } | { then?: never; context?: never });

export interface CallResponse {
  status: number;
  /** Whether the status is 2xx. */
  ok: boolean;
  /** The requested headers, with lower-case names. */
  headers: Record<string, string>;
  /** Whether the body was cut off at 1 MiB. */
  truncated: boolean;
  bytes(): Uint8Array;
  text(): string;
  /** Parses the body. Throws a `TypeError` if it does not match the schema. */
  json<T>(schema: Schema<T>): T;
}

/** The result of a call. If the cluster gave up, it is unknown whether the receiver has processed the request. */
export type CallResult<C> = {
  key: string;
  /** The `Idempotency-Key` that was sent. */
  id: string;
  context: C;
} & ({ response: CallResponse; gaveUp?: undefined } | { response?: undefined; gaveUp: string });

/** An internal command that receives the results of calls. */
export interface ResultHandler<C> extends Command {
  readonly context: Schema<C>;
}

interface Declaration<C> extends Omit<CommandOptions, "internal"> {
  /** The schema of the value that the call passes on to the handler. */
  context: Schema<C>;
  run(context: Context, result: CallResult<C>): undefined;
}

function responseSchema() {
  return s.object({
    status: s.integer(),
    headers: s.record(s.string()).optional(),
    body: s.string().optional(),
    body_base64: s.string().optional(),
    truncated: s.boolean().optional(),
  });
}

function responseOf(response: ReturnType<typeof responseSchema>["type"]): CallResponse {
  const { status, headers = {}, truncated = false } = response;
  const body = response.body ?? (Uint8Array as Base64Constructor).fromBase64(response.body_base64 ?? "");
  return {
    status,
    ok: status >= 200 && status < 300,
    headers,
    truncated,
    bytes: () => native.toUtf8(body),
    text: () => native.fromUtf8(body, false) ?? "",
    json: (schema) => schema.parse(body),
  };
}

/** Declares the command that receives the results of calls. List it in the application's `commands`. */
export function resultHandler<C extends NonNullable<unknown> | null>(
  name: string,
  declaration: Declaration<C>,
): ResultHandler<C> {
  // The type checker cannot tell whether a field of a generic type is optional.
  const passedSchema: Schema<unknown> = declaration.context;
  const envelope = s.object({
    key: s.string(),
    id: s.string(),
    context: passedSchema,
    response: responseSchema().optional(),
    gave_up: s.string().optional(),
  });
  // The manifest describes only the part that the application defines, because a payload's schema must not change.
  const toJSON = () => ({
    type: "object",
    properties: { context: nested(declaration.context, "properties", "context") },
  });
  const handler = command(name, {
    ...declaration,
    internal: true,
    payload: new Schema<typeof envelope.type>(envelope.handle, toJSON),
    run(context, { key, id, context: passed, response, gave_up }) {
      const outcome = response ? { response: responseOf(response) } : { gaveUp: gave_up ?? "unknown" };
      return declaration.run(context, { key, id, context: passed as C, ...outcome });
    },
  });
  return { ...handler, context: declaration.context };
}

/** Returns the call's row in the table `/calls`. */
export function encodeCall<C>(call: Call<C>): string {
  const { endpoint, method, path, headers, json, body, then } = call;
  const text = body === undefined ? undefined : native.fromUtf8(body, true);
  const row = ANYTHING.stringify({
    endpoint,
    method,
    path,
    headers,
    json,
    body: text,
    body_base64: body !== undefined && text === undefined ? (body as Base64Bytes).toBase64() : undefined,
    then: then?.name,
    version: then?.version,
    within_ms: call.withinMs,
    at_most_once: call.atMostOnce,
    response_headers: call.responseHeaders,
  });
  const passed = call.then?.context.stringify(call.context);
  return passed ? `${row.slice(0, -1)},"context":${passed}}` : row;
}
