/** Sends commands and queries. A command whose outcome is unknown is repeated only within its session. */

import { api } from "../../../api/client";
import { ApiError, hasCode } from "../../../api/error";

export interface Submission {
  kind: "command" | "query";
  app: string;
  name: string;
  /** The payload version of a command. */
  version: number;
  payload: string;
}

export type Outcome =
  | { kind: "applied" | "answered" | "refused"; index: number; reply: unknown; replyBase64?: string | null }
  /** The request had no effect. It has an index if it reached the log. */
  | { kind: "failed"; error: unknown; index?: number }
  /** The command may have been applied. After `expired`, a retry can no longer find out. */
  | { kind: "unknown" | "expired"; error: unknown };

/** The session of each command whose outcome is unknown. It outlives the form, until the page is reloaded. */
const unresolved = new Map<string, string>();

function identityOf({ app, name, version, payload }: Submission): string {
  return JSON.stringify([app, name, version, payload]);
}

/** Returns whether sending this command would retry an earlier attempt instead of adding a new command. */
export function isUnresolved(submission: Submission): boolean {
  return submission.kind === "command" && unresolved.has(identityOf(submission));
}

function failure(error: unknown): Outcome & { kind: "failed" } {
  const index = error instanceof ApiError ? error.problem.index : undefined;
  return { kind: "failed", error, index: typeof index === "number" ? index : undefined };
}

async function sendCommand(submission: Submission): Promise<Outcome> {
  const { app, name, version, payload } = submission;
  const identity = identityOf(submission);
  const earlier = unresolved.get(identity);
  const session = earlier ?? JSON.stringify((await api.post("/v1/sessions")).session);
  unresolved.set(identity, session);
  try {
    const { outcome, index, reply, reply_base64 } = await api.post("/v1/apps/{app}/commands/{command}", {
      path: { app, command: name },
      query: { version },
      headers: { "content-type": "application/json", "seachange-session": session, "seachange-sequence": "1" },
      body: new Blob([payload]),
      exact: true,
    });
    unresolved.delete(identity);
    return { kind: outcome, index, reply, replyBase64: reply_base64 };
  } catch (error) {
    if (earlier !== undefined && hasCode(error, "session_expired")) {
      unresolved.delete(identity);
      return { kind: "expired", error };
    }
    const failed = failure(error);
    // A retry that is rejected before its session is consulted says nothing about the first attempt.
    const isSettled =
      earlier === undefined
        ? error instanceof ApiError && !error.isOutcomeUnknown
        : failed.index !== undefined && !hasCode(error, "unauthenticated", "permission_denied", "served_elsewhere");
    if (!isSettled) {
      // A concurrent attempt may have removed the session, which a retry of this one still needs.
      unresolved.set(identity, session);
      return { kind: "unknown", error };
    }
    unresolved.delete(identity);
    return failed;
  }
}

async function runQuery({ app, name, payload }: Submission): Promise<Outcome> {
  const { outcome, index, answer, answer_base64 } = await api.post("/v1/apps/{app}/queries/{query}", {
    path: { app, query: name },
    headers: { "content-type": "application/json" },
    body: new Blob([payload]),
    exact: true,
  });
  return { kind: outcome, index, reply: answer, replyBase64: answer_base64 };
}

export function submit(submission: Submission): Promise<Outcome> {
  return (submission.kind === "command" ? sendCommand(submission) : runQuery(submission)).catch(failure);
}
