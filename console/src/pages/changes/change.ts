/** A change of any kind, and its description. */

import type { Schemas } from "../../api/types";
import { fieldsOf } from "../../compat/changes";
import { sentence } from "../../format";

type AnyChange = Schemas["AnyChange"];

export interface Change extends AnyChange {
  /** The details of an application change, once they are loaded. */
  upgrade?: Schemas["ChangeRecord"];
  /** The application of `upgrade`. It is absent while it loads, and after an aborted installation. */
  app?: Schemas["ApplicationInfo"];
  /** Whether the change is in the successor's log. The node's members, activity and migrations then do not apply to it. */
  isRemote?: boolean;
}

const KIND_LABELS = new Map([
  ["application", "Application"],
  ["members", "Membership"],
  ["level", "Level"],
  ["security", "Security"],
  ["migration", "Migration"],
  ["takeover", "Takeover"],
]);

export const KINDS = [...KIND_LABELS.keys()];

export function kindLabel(kind: string): string {
  return KIND_LABELS.get(kind) ?? sentence(kind);
}

export function titleOf(change: Change): string {
  const { kind, subject } = change;
  const { application, from, to, added = [], removed = [] } = fieldsOf(change);
  switch (kind) {
    case "application":
      if (application === "documents" && subject.includes(" collection ")) return sentence(subject);
      return from == null ? `Install ${subject}` : `Upgrade ${application} to version ${to}`;
    case "members": {
      const step = (verb: string, names: string[]): string[] =>
        names.length > 0 ? [`${verb} ${names.join(" and ")}`] : [];
      const steps = [...step("add", added), ...step("remove", removed)];
      return steps.length > 0 ? `Change members: ${steps.join(", and ")}` : `Change ${subject}`;
    }
    case "level":
      return `Raise ${subject}`;
    case "migration":
      return `Migrate ${subject}`;
    case "takeover":
      return `Take over ${subject}`;
    default:
      return sentence(subject) || kindLabel(kind);
  }
}

export function isBeforeSwitch({ stage }: Change): boolean {
  return stage === "preparing" || stage === "ready";
}

export function hasBlocker({ blockers }: Change, ...codes: string[]): boolean {
  return blockers.some(({ code }) => codes.includes(code ?? ""));
}

/** Returns the grant that the steps of a change require. */
export function permissionOf({ kind, upgrade }: Change): string {
  if (upgrade) {
    return `change ${upgrade.application}`;
  }
  return kind === "security" ? "administer" : "operate";
}

/** Returns the page of a migration or takeover. Only this cluster's own have one, because ids differ between clusters. */
export function migrationPath({ id, isRemote }: Pick<Change, "id" | "isRemote">): string {
  return isRemote ? "/migration" : `/migration/${id}`;
}

/** Returns the section of the console that manages the change's subject. */
export function homeOf({ id, kind, upgrade, isRemote }: Change): { label: string; to: string } | undefined {
  switch (kind) {
    case "application":
      return upgrade && { label: upgrade.application, to: `/applications/${encodeURIComponent(upgrade.application)}` };
    case "members":
    case "level":
      return isRemote ? undefined : { label: "Members", to: "/members" };
    case "security":
      return { label: "Security", to: "/security" };
    case "migration":
    case "takeover":
      return { label: "Migration", to: migrationPath({ id, isRemote }) };
    default:
      return undefined;
  }
}

export function versionOf({ app }: Change, version: number | null | undefined): Schemas["VersionInfo"] | undefined {
  return app?.versions.find(({ manifest }) => manifest.version === version);
}

export function movesOf({ id, app }: Change): Schemas["MoveRecord"][] {
  return app?.moves?.filter((move) => move.change === id) ?? [];
}
