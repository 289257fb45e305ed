/** Child processes of the `seachange` binary. */

import { spawn, type ChildProcessWithoutNullStreams } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";

export const ROOT = join(import.meta.dirname, "../../..");
export const BINARY = process.env.SEACHANGE_BINARY ?? process.env.SEACHANGE ?? join(ROOT, "target/debug/seachange");

/** Returns the environment without the developer's own settings and saved contexts. */
export function environment(home: string): NodeJS.ProcessEnv {
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith("SEACHANGE_"));
  return {
    ...Object.fromEntries(inherited),
    HOME: home,
    XDG_CONFIG_HOME: home,
    SEACHANGE_CODE_CACHE: process.env.SEACHANGE_CODE_CACHE ?? join(ROOT, "target/wasm-code"),
  };
}

/** A server process. */
export class Server {
  private readonly child: ChildProcessWithoutNullStreams;
  private readonly lines: AsyncIterator<string, undefined>;
  private readonly exited: Promise<unknown>;
  log = "";

  constructor(args: string[], home: string, binary: string = BINARY) {
    this.child = spawn(binary, args, { cwd: home, env: environment(home) });
    this.child.stderr.on("data", (chunk: Buffer) => (this.log += chunk.toString()));
    this.lines = createInterface(this.child.stdout)[Symbol.asyncIterator]();
    this.exited = once(this.child, "close");
  }

  /** Reads standard output up to the next line that matches `pattern`. */
  async line(pattern: RegExp): Promise<RegExpExecArray> {
    for (;;) {
      const { value } = await this.lines.next();
      if (value === undefined) {
        await this.exited;
        throw new Error(`The process exited before it printed ${pattern}:\n${this.log}`);
      }
      const match = pattern.exec(value);
      if (match) {
        return match;
      }
    }
  }

  get pid(): number | undefined {
    return this.child.pid;
  }

  get exitCode(): number | null {
    return this.child.exitCode;
  }

  async kill(signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
    this.child.kill(signal);
    await this.exited;
  }
}
