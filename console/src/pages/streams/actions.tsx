import { Plus, Scissors, Trash2 } from "lucide-react";
import { useState, type ReactNode } from "react";
import { useNavigate } from "react-router";

import { api } from "../../api/client";
import type { Schemas } from "../../api/types";
import { Action, Checkbox, Field } from "../../components";
import { formatCount, plural } from "../../format";
import { cli } from "../../format/shell";
import { grantFor, parseWhole, sourcePath, withNames } from "./source";

export function CreateTopic(): ReactNode {
  const navigate = useNavigate();
  const [name, setName] = useState("");
  const [count, setCount] = useState("1");
  const [compact, setCompact] = useState(false);
  const partitions = parseWhole(count) ?? 0;
  const flags = ["--partitions", partitions, ...(compact ? ["--config", "cleanup.policy=compact"] : [])];
  const configs: Record<string, string> = compact ? { "cleanup.policy": "compact" } : {};
  const problem = partitions < 1 ? "Enter the number of partitions." : undefined;
  return (
    <Action
      label="Create topic"
      title="Create a topic"
      variant="primary"
      icon={Plus}
      permission="create"
      undo={{ possible: true, detail: "You can delete the topic. You can add partitions later, but not remove any." }}
      command={cli("topic", "create", withNames([name || "NAME"], flags))}
      invalidReason={/^[\w.-]+$/.test(name) ? problem : "Enter a valid name."}
      run={() => api.post("/v1/topics/{topic}", { path: { topic: name }, body: { partitions, configs } })}
      success={`Created the topic ${name}.`}
      onDone={() => void navigate(sourcePath({ kind: "topic", name }))}
    >
      <Field label="Name" hint="Letters, digits, dots, underscores and hyphens">
        <input value={name} onChange={(event) => setName(event.target.value)} />
      </Field>
      <Field label="Partitions">
        <input inputMode="numeric" value={count} onChange={(event) => setCount(event.target.value)} />
      </Field>
      <Checkbox
        label="Compact the topic"
        hint="Retain the latest record of each key, instead of all records of the last 7 days."
        checked={compact}
        onChange={setCompact}
      />
    </Action>
  );
}

export function DeleteTopic({ name }: { name: string }): ReactNode {
  const navigate = useNavigate();
  const [typed, setTyped] = useState("");
  return (
    <Action
      label="Delete topic"
      title={`Delete the topic ${name}`}
      variant="danger"
      icon={Trash2}
      permission={`manage ${name}`}
      undo={{ possible: false, detail: "All of the topic's records and committed offsets are deleted on every node." }}
      command={cli("topic", "delete", withNames([name]))}
      invalidReason={typed === name ? undefined : "Type the topic's name."}
      run={() => api.delete("/v1/topics/{topic}", { path: { topic: name } })}
      success={`Deleted the topic ${name}.`}
      onOpenChange={() => setTyped("")}
      onDone={() => void navigate("/streams")}
    >
      <Field label="Type the topic's name to confirm">
        <input value={typed} onChange={(event) => setTyped(event.target.value)} />
      </Field>
    </Action>
  );
}

interface Range {
  start: number;
  end: number;
}

/** Parses an offset between `start` and `end`, inclusive. */
function offsetIn({ start, end }: Range, text: string): number | undefined {
  const offset = parseWhole(text.replace(/[,\s]/g, ""));
  return offset !== undefined && offset >= start && offset <= end ? offset : undefined;
}

function offsetAdvice({ start, end }: Range): string {
  return `Enter an offset from ${formatCount(start)} to ${formatCount(end)}.`;
}

export function TrimStream({ stream }: { stream: Schemas["StreamRecord"] }): ReactNode {
  const [text, setText] = useState("");
  const before = offsetIn(stream, text);
  return (
    <Action
      label="Trim"
      title={`Trim the stream ${stream.name}`}
      variant="danger"
      icon={Scissors}
      permission={grantFor(stream.name, "operate")}
      undo={{ possible: false, detail: "The events are deleted on every node, even if a consumer has not read them." }}
      command={cli("stream", "trim", stream.name, "--before", before ?? "OFFSET")}
      disabledReason={stream.start === stream.end ? "The stream has no events." : undefined}
      invalidReason={before === undefined ? offsetAdvice(stream) : undefined}
      run={() =>
        api.post("/v1/streams/{stream}/trim", { path: { stream: stream.name }, body: { before: before ?? 0 } })
      }
      success={`Trimmed ${stream.name}.`}
      onOpenChange={() => setText("")}
    >
      <Field
        label="First offset to retain"
        hint={before === undefined ? offsetAdvice(stream) : `This deletes ${plural(before - stream.start, "event")}.`}
      >
        <input inputMode="numeric" value={text} onChange={(event) => setText(event.target.value)} />
      </Field>
    </Action>
  );
}

interface ResetProps {
  group: Schemas["GroupRecord"];
  position: Schemas["GroupPartition"];
}

/** Moves a consumer of a stream. */
export function ResetConsumer({ group: { name, members }, position }: ResetProps): ReactNode {
  const [text, setText] = useState("");
  const { stream } = position;
  const offset = offsetIn(position, text);
  const body = { offset: offset ?? 0, reset: true };
  return (
    <Action
      label="Reset"
      accessibleLabel={`Reset ${name} in ${stream}`}
      title={`Reset ${name} in ${stream}`}
      small
      permission={grantFor(stream, `consume ${stream} ${name}`)}
      undo={{
        possible: true,
        detail: `The consumer is at offset ${formatCount(position.offset)}. You can reset it to that offset while it is retained.`,
      }}
      command={cli("consumer", "reset", withNames([stream, name], ["--to", offset ?? "OFFSET"]))}
      disabledReason={
        members.length > 0 ? "Stop the group's members first. They would overwrite the offset." : undefined
      }
      invalidReason={offset === undefined ? offsetAdvice(position) : undefined}
      run={() => api.put("/v1/streams/{stream}/consumers/{name}", { path: { stream, name }, body })}
      success={`Reset ${name}.`}
      onOpenChange={() => setText("")}
    >
      <Field
        label="Offset of the next event to read"
        hint={`${offsetAdvice(position)} A lower offset than the current one repeats events, and a higher one skips events.`}
      >
        <input inputMode="numeric" value={text} onChange={(event) => setText(event.target.value)} />
      </Field>
    </Action>
  );
}
