/// <reference lib="es2020.bigint" />
/** The application refused the command. `reply` contains its reason. */
export class Refused extends Error {
  reply: unknown;
  constructor(reply: unknown) {
    super(stringifyExact(reply));
    this.reply = reply;
  }
}

/** The request failed, or its outcome is unknown. Every node documents `code` at /v1/errors/CODE. */
export class Failed extends Error {
  code: string;
  constructor(code: string, detail: string) {
    super(`${code}: ${detail}`);
    this.code = code;
  }
}

/** A payload in which any number may be a `bigint`, so that integers beyond 2^53 are sent exactly. */
export type WithBigInts<T> = T extends number ? number | bigint : T extends object ? { [K in keyof T]: WithBigInts<T[K]> } : T;

/** Parses JSON, and returns an integer that a `number` cannot represent safely as a `bigint`. */
function parseExact(text: string): any {
  const parsed = JSON.parse(text);
  if (!/\d{16}/.test(text)) return parsed;
  const quote = (token: string) => (/^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${token}"` : token);
  const restore = (rounded: any, quoted: any): any => {
    if (typeof rounded === "number" && typeof quoted === "string") return BigInt(quoted);
    if (typeof rounded !== "object" || rounded === null) return rounded;
    for (const key of Object.keys(rounded)) rounded[key] = restore(rounded[key], quoted[key]);
    return rounded;
  };
  return restore(parsed, JSON.parse(text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g, quote)));
}

/** Writes JSON, with each `bigint` as a number. */
function stringifyExact(value: unknown): string {
  const write = (marker: string) => JSON.stringify(value, (_, item) => (typeof item === "bigint" ? marker + item : item)) ?? "";
  const plain = write("");
  let marker = "bigint";
  while (plain.includes(marker)) marker += Math.floor(Math.random() * 10) + "_";
  return write(marker).replace(new RegExp(`"${marker}(-?\\d+)"`, "g"), "$1");
}

/** Returns the base URL of an address. A token leaves this machine only over TLS. */
function baseOf(address: string, hasToken: boolean, hasCa: boolean): string {
  const base = address.trim().replace(/\/+$/, "");
  // In a browser, a path is relative to the page's origin.
  if (base === "" || base.startsWith("/")) return base;
  const needsTls = hasCa || (hasToken && !/^(\w+:\/\/)?(localhost|127(\.\d+){3}|\[::1\])(:\d+)?(\/|$)/i.test(base));
  if (!base.includes("://")) return `${needsTls ? "https" : "http"}://${base}`;
  if (needsTls && !/^https:/i.test(base)) throw new TypeError(`${base} does not use TLS, which the CA or the token requires: use https://`);
  return base;
}

/** Sends one request. `fetch` accepts no CA certificate, so `ca` requires Node.js. */
async function exchange(
  url: string,
  request: { method: string; headers: Record<string, string>; signal: AbortSignal },
  body: string | undefined,
  ca: string | undefined,
): Promise<[number, string]> {
  if (ca === undefined) {
    const response = await fetch(url, { ...request, body });
    return [response.status, await response.text()];
  }
  const name = "node:https";
  const https = await import(/* webpackIgnore: true */ /* @vite-ignore */ name);
  return new Promise((resolve, reject) => {
    const read = (response: any) => {
      let text = "";
      response.setEncoding("utf8").on("data", (chunk: string) => (text += chunk));
      response.on("error", reject).on("end", () => resolve([response.statusCode, text]));
    };
    https.request(url, { ...request, ca }, read).on("error", reject).end(body);
  });
}

/** Sends commands in a session: each is applied exactly once, even if it is retried. */
class Connection {
  private bases: string[];
  private milliseconds: number;
  private session?: Promise<number>;
  private sequence = 0;
  private used = 0;
  // The underscore keeps these names apart from the methods of commands. A function hides the token from logging.
  private _credentials: () => Record<string, string>;
  private _ca?: string;
  /** For each recent command, a promise that resolves when it and all earlier commands have finished. */
  private _finished: Promise<unknown>[] = [];

  /** `at` lists the nodes, each as HOST:PORT or as a URL. `ca` is a CA certificate in PEM, and enables TLS. */
  constructor(at: string | string[] = "http://127.0.0.1:7070", seconds = 30, options: { token?: string; ca?: string } = {}) {
    const token = options.token?.trim();
    if (token !== undefined && !/^[!-~]+$/.test(token)) {
      throw new TypeError("invalid token: a token is a single word of printable ASCII characters");
    }
    this._credentials = (): Record<string, string> => (token === undefined ? {} : { authorization: `Bearer ${token}` });
    this._ca = options.ca;
    const addresses = typeof at === "string" ? at.replace(/,\s*$/, "").split(",") : at;
    this.bases = addresses.map((address) => baseOf(address, token !== undefined, options.ca !== undefined));
    this.milliseconds = seconds * 1000;
  }

  private async claim(): Promise<Record<string, string>> {
    // A session expires after 30 idle minutes.
    if (Date.now() - this.used > 1_200_000) this.session = undefined;
    this.used = Date.now();
    this.session ??= this.ask("POST", "/v1/sessions").then((answer) => answer.session);
    const session = await this.session.catch((error) => {
      this.session = undefined;
      throw error;
    });
    this.sequence += 1;
    return { "seachange-session": String(session), "seachange-sequence": String(this.sequence) };
  }

  protected async command(app: string, name: string, version: number, payload: unknown): Promise<unknown> {
    const send = () => this._send(`/v1/apps/${app}/commands/${name}?version=${version}`, payload);
    // The cluster rejects a command that 4,096 later ones have overtaken, so at most 128 are in flight.
    const previous = this._finished[this._finished.length - 1];
    const turn = this._finished.length >= 128 ? this._finished.shift() : undefined;
    const result = turn ? turn.then(send) : send();
    this._finished.push(result.then(() => previous, () => previous));
    return result;
  }

  private async _send(path: string, payload: unknown): Promise<unknown> {
    const claim = await this.claim();
    const answer = await this.ask("POST", path, payload, claim).catch((error) => {
      // The outcome is unknown. The next command opens a new session.
      if (error instanceof Failed && error.code === "session_expired") this.session = undefined;
      throw error;
    });
    if (answer.outcome === "refused") throw new Refused(answer.reply);
    return answer.reply;
  }

  protected async query(app: string, name: string, payload: unknown): Promise<unknown> {
    const answer = await this.ask("POST", `/v1/apps/${app}/queries/${name}`, payload ?? undefined);
    if (answer.outcome === "refused") throw new Refused(answer.answer);
    return answer.answer;
  }

  protected async document(app: string, table: string, key: string, version?: number): Promise<unknown> {
    const headers: Record<string, string> = version === undefined ? {} : { "Seachange-App-Version": `${version}` };
    const get = (path: string): Promise<any> => this.ask("GET", path, undefined, headers);
    const rows = `/v1/apps/${app}/tables/${encodeURIComponent(table)}/rows`;
    // A URL cannot have these keys as path segments.
    if (/^\.{0,2}$/.test(key)) return (await get(`${rows}?start=${key}&end=${key}%00`)).rows[0]?.document;
    try {
      return (await get(`${rows}/${encodeURIComponent(key)}`)).document;
    } catch (error) {
      if (error instanceof Failed && error.code === "row_not_found") return undefined;
      throw error;
    }
  }

  private async ask(method: string, path: string, payload?: unknown, headers: Record<string, string> = {}): Promise<any> {
    const until = Date.now() + this.milliseconds;
    const body = payload === undefined ? undefined : stringifyExact(payload);
    headers = { "content-type": "application/json", ...this._credentials(), ...headers };
    // A silent address must leave time for the others. The limit doubles after each timeout.
    const count = this.bases.length;
    let limit = count === 1 ? this.milliseconds : Math.min(2000, this.milliseconds / 2 ** Math.min(count, 7));
    // Whether an attempt ended without a node's response. A later rejection then says nothing about that attempt.
    let hasDoubt = false;
    const doubted = (failed: Failed) =>
      hasDoubt && "seachange-session" in headers && failed.code !== "unavailable"
        ? new Failed("outcome_unknown", `an earlier attempt may have been applied; the retry failed: ${failed.message}`)
        : failed;
    for (;;) {
      let failed = new Failed("unavailable", "no address is known");
      // Every request here is a read, opens a session or is in one, so a retry on any node is safe.
      for (const base of this.bases) {
        const signal = AbortSignal.timeout(Math.ceil(Math.max(Math.min(limit, until - Date.now()), 50)));
        let status: number;
        let text: string;
        try {
          [status, text] = await exchange(base + path, { method, headers, signal }, body, this._ca);
        } catch (error) {
          failed = new Failed("unavailable", `${base}: ${error}`);
          hasDoubt ||= ((error as any)?.cause ?? error)?.code !== "ECONNREFUSED";
          if (signal.aborted) limit *= 2;
          continue;
        }
        let answer: any;
        try {
          answer = parseExact(text);
        } catch {
          // A proxy's page.
        }
        if (status < 300 && answer) {
          this.bases = [base, ...this.bases.filter((other) => other !== base)];
          return answer;
        }
        if (typeof answer?.code === "string") {
          failed = new Failed(answer.code, answer.detail ?? "");
          if ([401, 403, 429].includes(status)) throw doubted(failed);
          if (![502, 503, 504].includes(status)) throw failed;
          hasDoubt ||= status !== 503;
        } else {
          failed = new Failed("unavailable", `${base}: status ${status} is not from a node`);
          if (status >= 300 && status < 500 && status !== 408 && status !== 429) throw failed;
          hasDoubt = true;
        }
      }
      if (Date.now() > until) throw doubted(failed);
      await new Promise((resume) => setTimeout(resume, 100));
    }
  }
}
