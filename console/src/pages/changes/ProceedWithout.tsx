import { useState, type ReactNode } from "react";
import { api } from "../../api/client";
import { useHealth, useStatus } from "../../api/cluster";
import { Action, Checkbox } from "../../components";
import { cli } from "../../format/shell";
import { permissionOf, type Change } from "./change";

/** The level from which a change can exclude voters. */
const LEVEL_MIN = 2;

/** A button that stops an application change from waiting for voters that have not reported. */
export function ProceedWithout({ change }: { change: Change }): ReactNode {
  const level = useStatus().data?.level ?? LEVEL_MIN;
  const members = useHealth().data?.overview.members ?? [];
  const [choices, setChoices] = useState(new Map<string, boolean>());
  const awaited = change.blockers.flatMap(({ code, name }) => (code === "report" && name ? [name] : []));
  if (awaited.length === 0) {
    return null;
  }
  const isDown = (name: string): boolean =>
    !change.isRemote && members.some((member) => member.name === name && !member.reachable);
  const nodes = awaited.filter((name) => choices.get(name));
  return (
    <Action
      label="Proceed without voters"
      submitLabel="Proceed"
      title={`Continue change ${change.id} without voters`}
      small
      permission={permissionOf(change)}
      undo={{ possible: false, detail: "The change can switch as soon as the other voters are ready." }}
      command={cli("change", "proceed-without", change.id, nodes.length > 0 ? nodes : "NODE")}
      disabledReason={level < LEVEL_MIN ? `This requires level ${LEVEL_MIN}.` : undefined}
      invalidReason={nodes.length === 0 ? "Select at least one voter." : undefined}
      run={() => api.post("/v1/changes/{change}/without", { path: { change: change.id }, body: { nodes } })}
      success={`Change ${change.id} proceeds without ${nodes.join(", ")}.`}
      onOpenChange={() => setChoices(new Map(awaited.map((name) => [name, isDown(name)])))}
    >
      <p>
        The other voters must form a quorum. An excluded voter prepares the version when it returns, and applies no
        further entries until it can run that version.
      </p>
      {awaited.map((name) => (
        <Checkbox
          key={name}
          label={name}
          hint={isDown(name) ? "Unreachable" : "Not known to be down. It may still be compiling the module."}
          checked={nodes.includes(name)}
          onChange={(checked) => setChoices(new Map(choices).set(name, checked))}
        />
      ))}
    </Action>
  );
}
