import { RotateCcw, Trash2 } from "lucide-react";
import { useState, type ReactNode } from "react";
import { useNavigate } from "react-router";

import { api } from "../../api/client";
import type { Schemas } from "../../api/types";
import { Action, Field } from "../../components";
import { cli } from "../../format/shell";
import { parseWhole, withNames } from "./source";

interface Props {
  group: Schemas["GroupRecord"];
}

const HAS_MEMBERS = "Stop the group's members first.";
const POSITIONS = "Enter earliest, latest, an offset, or a UTC time such as 2026-12-23T13:00:00Z.";

function parseTarget(text: string): Schemas["ResetTarget"] | undefined {
  if (text === "earliest" || text === "latest") {
    return text;
  }
  const [offset, ms] = [parseWhole(text), /^\d{4}-\d\d-\d\dT.*Z$/.test(text) ? Date.parse(text) : NaN];
  if (offset !== undefined) {
    return { offset };
  }
  return ms >= 0 ? { time_ms: ms } : undefined;
}

export function ResetGroup({ group: { name, members, partitions } }: Props): ReactNode {
  const [text, setText] = useState("");
  const [topic, setTopic] = useState("");
  const to = parseTarget(text.trim());
  const flags = ["--to", text.trim() || "POSITION", ...(topic ? ["--topic", topic] : [])];
  const body = { to: to ?? "earliest", topic: topic || null };
  return (
    <Action
      label="Reset offsets"
      title={`Reset the offsets of ${name}`}
      icon={RotateCcw}
      permission="consume"
      undo={{ possible: false, detail: "An earlier position repeats records, and a later one skips records." }}
      command={cli("group", "reset", withNames([name], flags))}
      disabledReason={members.length > 0 ? HAS_MEMBERS : undefined}
      invalidReason={to ? undefined : "Enter a valid position."}
      run={() => api.post("/v1/groups/{group}/reset", { path: { group: name }, body })}
      success={`Reset ${name}.`}
      onOpenChange={() => setText("")}
    >
      <Field label="Topic">
        <select value={topic} onChange={(event) => setTopic(event.target.value)}>
          <option value="">All topics of the group</option>
          {[...new Set(partitions.map((partition) => partition.topic))].map((option) => (
            <option key={option}>{option}</option>
          ))}
        </select>
      </Field>
      <Field label="New position" hint={POSITIONS}>
        <input value={text} onChange={(event) => setText(event.target.value)} />
      </Field>
    </Action>
  );
}

export function DeleteGroup({ group: { name, members } }: Props): ReactNode {
  const navigate = useNavigate();
  return (
    <Action
      label="Delete group"
      title={`Delete the group ${name}`}
      variant="danger"
      icon={Trash2}
      permission="consume"
      undo={{ possible: false, detail: "All of the group's committed offsets are deleted." }}
      command={cli("group", "delete", withNames([name]))}
      disabledReason={members.length > 0 ? HAS_MEMBERS : undefined}
      run={() => api.delete("/v1/groups/{group}", { path: { group: name } })}
      success={`Deleted the group ${name}.`}
      onDone={() => void navigate("/streams/groups")}
    />
  );
}
