import type { ReactNode } from "react";
import { endingEvent } from "../../api/changeEvents";
import type { Schemas } from "../../api/types";
import { fieldsOf } from "../../compat/changes";
import { Badge, type Tone } from "../../components";
import { formatCount } from "../../format";
import { versionOf, type Change } from "./change";

type Role = [label: string, tone: Tone];

/** The roles of the old and the new behavior at each stage. The one with the tone `good` is in effect. */
const ROLES: Record<Schemas["Stage"], Record<"before" | "after", Role>> = {
  preparing: { before: ["Active", "good"], after: ["Preparing", "info"] },
  ready: { before: ["Active", "good"], after: ["Prepared", "info"] },
  switched: { before: ["Retained for a revert", "neutral"], after: ["Active", "good"] },
  finalized: { before: ["Replaced", "neutral"], after: ["Permanent", "good"] },
  aborted: { before: ["Unchanged", "good"], after: ["Never activated", "neutral"] },
  reverted: { before: ["Restored", "good"], after: ["Reverted", "danger"] },
};

function namesOf(change: Change): [before: string | undefined, after: string] | undefined {
  const { kind, upgrade } = change;
  if (upgrade) {
    return [upgrade.from == null ? undefined : `Version ${upgrade.from}`, `Version ${upgrade.to}`];
  }
  if (kind === "level") {
    const { from, to } = fieldsOf(change);
    return [`Level ${from}`, `Level ${to}`];
  }
  if (kind === "security") {
    return ["Previous settings", "New settings"];
  }
  return kind === "takeover" ? ["Source cluster", "This cluster"] : undefined;
}

/** Describes the log entries to which each side applies. */
function entriesOf(change: Change, switchIndex: number): [before: string, after: string] {
  const first = `from entry ${formatCount(switchIndex + 1)}`;
  const revert = change.stage === "reverted" ? endingEvent(change) : undefined;
  if (!revert) {
    return [`up to entry ${formatCount(switchIndex)}`, first];
  }
  const automatic = change.upgrade?.reverted;
  if (!automatic) {
    return [`at entry ${formatCount(revert.index)}`, `was active ${first}`];
  }
  // An automatic revert takes effect within its entry, which can be the first one after the switch.
  const { index, command } = automatic;
  const restored = `${command > 0 ? "within" : "from"} entry ${formatCount(index)}`;
  if (index !== switchIndex + 1) {
    return [restored, `was active ${first}`];
  }
  return [restored, command > 0 ? "was active earlier in that entry" : "applied no commands"];
}

interface SideProps {
  name: string;
  role?: Role;
  about?: string | null;
  entries?: string | false;
}

function Side({ name, role, about, entries }: SideProps): ReactNode {
  return (
    <div className="switch-side" data-tone={role?.[1]} role="group" aria-label={name}>
      <div className="row">
        <strong>{name}</strong>
        {role && <Badge tone={role[1]}>{role[0]}</Badge>}
        <span className="switch-entries">{entries}</span>
      </div>
      {about && (
        <p className="muted truncate" title={about}>
          {about}
        </p>
      )}
    </div>
  );
}

/** Shows the behavior before and after the switch, and the log entry that separates them. */
export function SwitchDiagram({ change }: { change: Change }): ReactNode {
  const names = namesOf(change);
  if (!names) {
    return null;
  }
  const { stage, switch_index: index, upgrade } = change;
  const roles = ROLES[stage];
  const entries = index == null ? undefined : entriesOf(change, index);
  return (
    <div className="switch">
      {names[0] === undefined ? (
        <Side name="Not installed" />
      ) : (
        <Side
          name={names[0]}
          role={roles.before}
          about={versionOf(change, upgrade?.from)?.manifest.about}
          entries={change.kind !== "takeover" && entries?.[0]}
        />
      )}
      <div className="switch-point" data-reached={index != null} role="group" aria-label="Switch index">
        <span>Switch index</span>
        <strong>{index != null ? formatCount(index) : stage === "aborted" ? "None" : "Pending"}</strong>
      </div>
      <Side
        name={names[1]}
        role={roles.after}
        about={versionOf(change, upgrade?.to)?.manifest.about}
        entries={entries?.[1]}
      />
    </div>
  );
}
