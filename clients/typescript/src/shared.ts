// Lets the feeds that a client follows share a connection, and gives each of them its own response.
//
// A request to /v1/feeds cannot be changed. When a feed joins or leaves, the connection is therefore replaced, and the
// other feeds resume after the last record that they have received. Their readers do not notice that.
import { parseJson } from "./json.js";
import { VERSION_HEADER } from "./layouts.js";
import { takeSlot } from "./slots.js";
import type { Delivery, RawResponse, Transport } from "./transport.js";
import { jsonBody, LINES, type Request, type Resume } from "./wire.js";

/** A node's limit per request. */
const FEEDS_MAX = 128;
/** The unread text at which a feed leaves the connection until its reader has caught up. */
const UNREAD_LENGTH_MAX = 4 << 20;
/** Feeds that start together cause one request. */
const JOIN_MS = 5;
/** Another feed often joins soon after one has left. */
const LEAVE_MS = 1000;
/** How long an address without the route is not asked again. The node may be upgraded. */
const UNSUPPORTED_MS = 60_000;
/** A reader evaluates these headers once, so it must start again if they change. */
const STABLE_HEADERS = [VERSION_HEADER.toLowerCase(), "seachange-stream-gaps-before"];
const RECORD = /^\{"feed":(\d+),"record":(.*)\}$/s;

/** A line of the response, other than a record. A heartbeat has only `feed`. */
interface Notice {
  feed: number;
  status?: number;
  headers?: Record<string, string>;
  problem?: { code?: string };
  end?: string;
}

export class SharedFeeds implements Transport {
  readonly #groups = new Set<Group>();
  readonly #unsupportedUntil = new Map<string, number>();
  /** The feeds that an overloaded node has rejected. Each of their retries would interrupt the others. */
  readonly #rejected = new WeakSet<Resume>();

  constructor(private readonly transport: Transport) {}

  async send(address: string, request: Request, signal: AbortSignal, delivery: Delivery): Promise<RawResponse> {
    const { resume } = request;
    if (!resume) return this.transport.send(address, request, signal, delivery);
    if (!this.#rejected.has(resume) && performance.now() >= (this.#unsupportedUntil.get(address) ?? 0)) {
      const member = new Member(resume, request.headers?.[VERSION_HEADER]);
      const response = await this.#group(address, request.headers?.authorization).join(member, signal);
      if (member.isOverloaded) this.#rejected.add(resume);
      if (response) return response;
    }
    // If the shared request has failed, this one also shows the cause.
    const release = await takeSlot(address);
    if (signal.aborted) release?.();
    signal.throwIfAborted();
    if (!release) {
      // The marker moves the cursor past the changes that a prefix has excluded.
      const headers = { ...request.headers, accept: `${LINES}; end-marker=true` };
      const poll = { ...request, path: resume({ poll: true }), headers };
      const response = await this.transport.send(address, poll, signal, delivery);
      if (response.status === 200) this.#rejected.delete(resume);
      return { ...response, isPoll: true };
    }
    // An exchange aborts every request whose body it has not read to the end.
    signal.addEventListener("abort", release);
    const response = await this.transport.send(address, request, signal, delivery);
    if (response.status === 200) this.#rejected.delete(resume);
    return { ...response, chunk: async () => (await response.chunk()) ?? void release() };
  }

  close(): void {
    this.transport.close();
  }

  #group(address: string, authorization: string | undefined): Group {
    for (const group of this.#groups) if (group.admits(address, authorization)) return group;
    const group = new Group(this.transport, address, authorization, (isUnsupported) => {
      this.#groups.delete(group);
      if (isUnsupported) this.#unsupportedUntil.set(address, performance.now() + UNSUPPORTED_MS);
    });
    this.#groups.add(group);
    return group;
  }
}

/** The feeds that have the same address and credentials. */
class Group {
  /** The oldest is first, so that a node's limits reject the newest. */
  readonly #members = new Set<Member>();
  /** The feeds of the current connection, by their number. */
  #attached: Member[] = [];
  #connection?: AbortController;
  #timer?: ReturnType<typeof setTimeout>;
  #dueMs = Infinity;
  #continue?: () => void;
  readonly #slot: Promise<(() => void) | undefined>;
  readonly #authorization: string | undefined;

  constructor(
    private readonly transport: Transport,
    private readonly address: string,
    authorization: string | undefined,
    private readonly closed: (isUnsupported: boolean) => void,
  ) {
    this.#authorization = authorization;
    this.#slot = takeSlot(address);
  }

  admits(address: string, authorization: string | undefined): boolean {
    return address === this.address && authorization === this.#authorization && this.#members.size < FEEDS_MAX;
  }

  /** Resolves to `undefined` if the feed needs its own request. */
  async join(member: Member, signal: AbortSignal): Promise<RawResponse | undefined> {
    this.#members.add(member);
    this.#reconnectIn(JOIN_MS);
    signal.addEventListener("abort", () => {
      if (!this.#members.has(member)) return;
      this.#reconnectIn(LEAVE_MS);
      this.#remove(member, "aborted");
    });
    const head = await member.head();
    const chunk = async () => {
      const chunk = await member.take();
      this.#continue?.();
      if (this.#members.has(member) && !this.#attached.includes(member)) this.#reconnectIn(JOIN_MS);
      return chunk;
    };
    return head && { status: head.status, header: (name) => head.headers[name], chunk };
  }

  #remove(member: Member, failure?: string): void {
    if (!this.#members.delete(member)) return;
    member.end(failure);
    if (this.#members.size === 0) this.#close("closed");
  }

  #close(failure: string, isUnsupported = false): void {
    for (const member of this.#members) member.end(failure);
    this.#members.clear();
    this.#disconnect();
    void this.#slot.then((release) => release?.());
    this.closed(isUnsupported);
  }

  #disconnect(): void {
    clearTimeout(this.#timer);
    this.#dueMs = Infinity;
    this.#connection?.abort();
    this.#continue?.();
  }

  #reconnectIn(delayMs: number): void {
    if (performance.now() + delayMs >= this.#dueMs) return;
    clearTimeout(this.#timer);
    this.#dueMs = performance.now() + delayMs;
    this.#timer = setTimeout(() => this.#reconnect(), delayMs);
  }

  #reconnect(): void {
    this.#disconnect();
    this.#attached = [...this.#members].filter((member) => !member.isFull);
    if (this.#attached.length === 0) return;
    const { signal } = (this.#connection = new AbortController());
    this.#connect(signal).catch((error: unknown) => {
      if (!signal.aborted) this.#close(String(error));
    });
  }

  async #connect(signal: AbortSignal): Promise<void> {
    if (!(await this.#slot)) throw new Error("all connections for feeds are in use");
    signal.throwIfAborted();
    const { body, headers = {} } = jsonBody({ feeds: this.#attached.map((member) => member.request()) });
    if (this.#authorization !== undefined) headers.authorization = this.#authorization;
    const request: Request = { method: "POST", path: "/v1/feeds", retry: "always", body, headers };
    const response = await this.transport.send(this.address, request, signal, { wasSent: true, isUntrusted: false });
    signal.throwIfAborted();
    const { status } = response;
    if (status !== 200 || !response.header("content-type")?.startsWith(LINES)) {
      return this.#close(`the request for shared feeds has status ${status}`, status < 500 && status !== 401);
    }
    const decoder = new TextDecoder();
    let rest = "";
    for (let chunk; (chunk = await response.chunk());) {
      const lines = (rest + decoder.decode(chunk, { stream: true })).split("\n");
      rest = lines.pop() ?? "";
      signal.throwIfAborted();
      for (const line of lines) this.#accept(line);
      await this.#awaitReaders(signal);
    }
    // Each feed that has not ended was interrupted.
    if (this.#live().length > 0) throw new Error("the response ended early");
  }

  #accept(line: string): void {
    const [, number, record] = RECORD.exec(line) ?? [];
    const notice: Notice = record === undefined ? (JSON.parse(line) as Notice) : { feed: Number(number) };
    const member = this.#attached[notice.feed];
    if (!member || !this.#members.has(member)) return;
    const { status, headers = {}, problem, end } = notice;
    if (end !== undefined) return this.#remove(member, end === "complete" ? undefined : "the feed was interrupted");
    if (status === undefined) return member.push(record);
    if (!member.start({ status, headers })) return this.#remove(member, "the feed must be opened again");
    member.isOverloaded = status === 429 || problem?.code === "overloaded";
    member.push(problem === undefined ? undefined : JSON.stringify(problem));
    if (status !== 200) this.#remove(member);
  }

  /** Stops reading while all readers are behind. If only some are, the others continue without them. */
  async #awaitReaders(signal: AbortSignal): Promise<void> {
    const areAllFull = () => this.#live().length > 0 && this.#live().every((member) => member.isFull);
    while (!signal.aborted && areAllFull()) await new Promise<void>((resume) => (this.#continue = resume));
    signal.throwIfAborted();
    if (this.#live().some((member) => member.isFull)) this.#reconnect();
  }

  #live(): Member[] {
    return this.#attached.filter((member) => this.#members.has(member));
  }
}

interface Head {
  status: number;
  headers: Record<string, string>;
}

/** The response of one feed, which can span several connections. */
class Member {
  isOverloaded = false;
  #head?: Head;
  #unread = "";
  #lastRecord?: string;
  #hasEnded = false;
  #failure?: string;
  #wake?: () => void;

  constructor(
    private readonly resume: Resume,
    private readonly version: string | undefined,
  ) {}

  get isFull(): boolean {
    return this.#unread.length > UNREAD_LENGTH_MAX;
  }

  request(): { path: string; app_version?: number } {
    const after = this.#lastRecord === undefined ? undefined : parseJson(this.#lastRecord);
    return { path: this.resume({ after }), app_version: this.version === undefined ? undefined : Number(this.version) };
  }

  /** Returns false if the head does not continue the response that the reader has. */
  start(head: Head): boolean {
    const first = (this.#head ??= head);
    return head.status === first.status && STABLE_HEADERS.every((name) => head.headers[name] === first.headers[name]);
  }

  /** Appends a line, which is empty for a heartbeat. */
  push(record: string | undefined): void {
    this.#unread += `${record ?? ""}\n`;
    this.#lastRecord = record ?? this.#lastRecord;
    this.#wake?.();
  }

  end(failure: string | undefined): void {
    this.#hasEnded = true;
    this.#failure = failure;
    this.#wake?.();
  }

  async head(): Promise<Head | undefined> {
    await this.#awaitProgress();
    return this.#head;
  }

  async take(): Promise<Uint8Array | undefined> {
    await this.#awaitProgress();
    const unread = this.#unread;
    this.#unread = "";
    if (unread) return new TextEncoder().encode(unread);
    if (this.#failure !== undefined) throw new Error(this.#failure);
    return undefined;
  }

  async #awaitProgress(): Promise<void> {
    if (!this.#unread && !this.#hasEnded) await new Promise<void>((wake) => (this.#wake = wake));
  }
}
