/** The application refused the command. `reply` contains its reason. */
export class Refused extends Error {
  reply: unknown;
  constructor(reply: unknown) {
    super(JSON.stringify(reply));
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

/** Sends commands in a session: each is applied exactly once, even if it is retried. */
class Connection {
  private bases: string[];
  private milliseconds: number;
  private session?: Promise<number>;
  private sequence = 0;
  private used = 0;

  /** `at` lists the HTTP addresses of the nodes, such as `http://127.0.0.1:7070`. */
  constructor(at: string | string[] = "http://127.0.0.1:7070", seconds = 30) {
    this.bases = typeof at === "string" ? [at] : at;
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
    const path = `/v1/apps/${app}/commands/${name}?version=${version}`;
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

  protected async document(app: string, table: string, key: string): Promise<unknown> {
    try {
      const path = `/v1/apps/${app}/tables/${encodeURIComponent(table)}/rows/${encodeURIComponent(key)}`;
      return (await this.ask("GET", path)).document;
    } catch (error) {
      if (error instanceof Failed && error.code === "row_not_found") return undefined;
      throw error;
    }
  }

  private async ask(method: string, path: string, payload?: unknown, headers: Record<string, string> = {}): Promise<any> {
    const until = Date.now() + this.milliseconds;
    const body = payload === undefined ? undefined : JSON.stringify(payload);
    for (;;) {
      let failed = new Failed("unavailable", "no address is known");
      for (const base of this.bases) {
        let answer: Response;
        let text: string;
        try {
          const signal = AbortSignal.timeout(this.milliseconds);
          answer = await fetch(base + path, { method, body, signal, headers: { "content-type": "application/json", ...headers } });
          text = await answer.text();
        } catch (error) {
          failed = new Failed("unavailable", `${base}: ${error}`);
          continue;
        }
        if (answer.ok) return text ? JSON.parse(text) : undefined;
        const problem = JSON.parse(text);
        failed = new Failed(problem.type.split("/").pop(), problem.detail ?? "");
        // Retrying on another node is safe, because the session deduplicates commands.
        if (![502, 503, 504].includes(answer.status)) throw failed;
      }
      if (Date.now() > until) throw failed;
      await new Promise((resume) => setTimeout(resume, 100));
    }
  }
}
