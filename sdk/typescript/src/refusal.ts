import type { Json } from "./schema.js";

/**
 * The application's decision to decline a command or query. Throw it from a handler: the call's writes and events are
 * discarded, and the client receives `{"code":…,"reason":…}`. Any other exception is a trap.
 */
export class Refusal extends Error {
  /** A stable, machine-readable name for the reason. */
  readonly code: string;
  /** Additional fields of the response. */
  readonly details: Readonly<Record<string, Json>>;

  constructor(code: string, reason: string, details: Record<string, Json> = {}) {
    super(reason);
    this.name = "Refusal";
    this.code = code;
    this.details = details;
  }
}
