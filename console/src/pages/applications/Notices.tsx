import type { ReactNode } from "react";
import { Link } from "react-router";
import { Notice } from "../../components";
import { formatCount, plural } from "../../format";
import type { Application } from "./manifest";

function Samples({ samples }: { samples?: string[] }): ReactNode {
  return samples?.map((sample, position) => <p key={position}>{sample}</p>);
}

/** Shows an application's open changes, and the problems of its stored rows. */
export function Notices({ application }: { application: Application }): ReactNode {
  const { change, reversible, removed, indexes = [], moves = [], kept_tables: undeclared = [] } = application;
  return (
    <>
      {change != null && change !== reversible && (
        <Notice tone="info">
          <Link to={`/changes/${change}`}>Change {change}</Link> is in progress.
        </Notice>
      )}
      {reversible != null && (
        <Notice tone="info">
          The latest upgrade can still be reverted. Open <Link to={`/changes/${reversible}`}>change {reversible}</Link>{" "}
          to revert or finalize it.
        </Notice>
      )}
      {removed && application.in_force == null && (
        <Notice tone="warning" title={`This application was removed at index ${formatCount(removed.index)}.`}>
          Its data is retained until it is purged. {removed.reason && `Reason: ${removed.reason}`}
        </Notice>
      )}
      {indexes
        .filter((index) => index.change == null && index.duplicates > 0)
        .map(({ table, name, duplicates, samples }) => (
          <Notice
            key={`${table} ${name}`}
            tone="warning"
            title={`The unique index ${name} of table ${table} has duplicates. Change or delete ${plural(duplicates, "row")}.`}
          >
            <Samples samples={samples} />
          </Notice>
        ))}
      {moves
        .filter(({ switched, failed }) => switched && failed > 0)
        .map(({ from, to, failed, samples }) => (
          <Notice key={`${from} ${to}`} tone="warning" title={`A revert would restore partial documents in ${from}.`}>
            Rows without a part in table {to}: {formatCount(failed)}
            <Samples samples={samples} />
          </Notice>
        ))}
      {undeclared.length > 0 && (
        <Notice tone="neutral">
          The rows of these tables are retained until they are purged, although the active version no longer declares
          them: {undeclared.join(", ")}.
        </Notice>
      )}
    </>
  );
}
