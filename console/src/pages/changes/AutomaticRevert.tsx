import type { ReactNode } from "react";
import type { Schemas } from "../../api/types";
import { Notice } from "../../components";
import { formatCount } from "../../format";

function explain({ from, to, reverted }: Schemas["ChangeRecord"]): string {
  const cause = reverted?.cause;
  switch (cause?.code) {
    case undefined:
      return "The cause was not recorded, or you may not read this application's data. See the history below.";
    case "unconfirmed":
      return `The change was not confirmed ${cause.detail}.`;
    case "refusals":
      return `Version ${to} refused too many commands that version ${from} would have applied. Its reply to the last one, ${cause.command}, was:`;
    default:
      return `Version ${to} failed on the command ${cause?.command}, and version ${from} did not. The error was:`;
  }
}

export function AutomaticRevert({ upgrade }: { upgrade: Schemas["ChangeRecord"] }): ReactNode {
  if (!upgrade.reverted) {
    return null;
  }
  const { index, command, cause } = upgrade.reverted;
  const position = command > 0 ? `, at its command ${formatCount(command)} (counted from 0)` : "";
  return (
    <Notice
      tone="danger"
      title={`The cluster reverted this upgrade automatically in entry ${formatCount(index)}${position}.`}
    >
      <div className="stack revert-cause">
        <p>{explain(upgrade)}</p>
        {cause && cause.code !== "unconfirmed" && (
          <pre className="code-block" tabIndex={0} role="group" aria-label="Cause">
            {cause.code === "refusals" ? cause.detail : `${cause.code}: ${cause.detail}`}
          </pre>
        )}
        {cause && cause.code !== "unconfirmed" && cause.code !== "refusals" && (
          <p>
            The failed attempt had no effect. Version {upgrade.from} processed that command instead, and the rest of the
            entry.
          </p>
        )}
      </div>
    </Notice>
  );
}
