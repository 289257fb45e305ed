import type { ReactNode } from "react";
import { api } from "../../api/client";
import type { Schemas } from "../../api/types";
import { Action } from "../../components";
import { cli } from "../../format/shell";

type Call = Schemas["CallRecord"];
type Verb = "retry" | "cancel";

function effectOf(verb: Verb, { failure }: Call): string {
  if (verb === "cancel") {
    return failure
      ? "The call and its result are deleted permanently."
      : "The application is told that the call was cancelled. The request may already have been sent.";
  }
  if (!failure) {
    return "The next attempt starts without further delay, unless calls are paused.";
  }
  return failure.code === "no_handler"
    ? "The request is sent again, with the same idempotency key."
    : "The stored result is delivered to the application again. The request is not sent again.";
}

export function CallAction({ app, verb, call }: { app: string; verb: Verb; call: Call }): ReactNode {
  const { key } = call;
  const label = verb === "retry" ? "Retry" : "Cancel";
  return (
    <Action
      label={label}
      accessibleLabel={`${label} call ${key}`}
      submitLabel={`${label} call`}
      title={`${label} the call ${key}`}
      variant={verb === "cancel" ? "danger" : "default"}
      small
      permission={`change ${app}`}
      undo={{ possible: false, detail: effectOf(verb, call) }}
      command={cli("call", verb, app, key.startsWith("-") && "--", key)}
      run={() => api.post(`/v1/apps/{app}/calls/${verb}`, { path: { app }, body: { keys: [key] } })}
      success={verb === "retry" ? "The call was retried." : "The call was cancelled."}
    />
  );
}
