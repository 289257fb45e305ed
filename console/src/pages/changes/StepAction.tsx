import type { LucideIcon } from "lucide-react";
import { useState, type ReactNode } from "react";
import { api } from "../../api/client";
import { Action, Field, type Undo } from "../../components";
import { sentence } from "../../format";
import { cli } from "../../format/shell";
import { permissionOf, type Change } from "./change";

const PARTICIPLES = {
  approve: "approved",
  confirm: "confirmed",
  revert: "reverted",
  abort: "aborted",
  finalize: "finalized",
};

interface StepActionProps {
  change: Change;
  step: keyof typeof PARTICIPLES;
  undo: Undo;
  /** See `Action`. */
  subject?: string;
  icon: LucideIcon;
  variant?: "primary" | "danger";
  /** Receives the warnings in the node's response. */
  onWarnings?: (warnings: string[]) => void;
  children?: ReactNode;
}

/** A button that takes one step of a change, with an optional reason. */
export function StepAction({ change, step, onWarnings, children, ...appearance }: StepActionProps): ReactNode {
  const [text, setText] = useState("");
  const reason = text.trim() === "" ? undefined : text.trim();
  // The CLI would parse a separate argument that starts with a dash as a flag.
  const reasonFlag = reason?.startsWith("-") ? `--reason=${reason}` : reason && ["--reason", reason];
  return (
    <Action
      {...appearance}
      label={sentence(step)}
      title={`${sentence(step)} change ${change.id}`}
      permission={permissionOf(change)}
      command={cli("change", step, change.id, reasonFlag)}
      run={() => api.post("/v1/changes/{change}/{step}", { path: { change: change.id, step }, body: { reason } })}
      success={`Change ${change.id} is ${PARTICIPLES[step]}.`}
      onDone={({ warnings }) => onWarnings?.(warnings ?? [])}
      onOpenChange={() => setText("")}
    >
      {children}
      <Field label="Reason" hint="Optional. It is recorded in the change's history.">
        <input value={text} onChange={(event) => setText(event.target.value)} />
      </Field>
    </Action>
  );
}
