import type { ReactNode } from "react";
import { Notice } from "../../components";
import { plural } from "../../format";
import type { PartialRows } from "./partialRows";

export function PartialRowWarnings({ rows }: { rows: PartialRows }): ReactNode {
  return (
    <>
      {rows.moves.length > 0 && (
        <Notice tone="warning" title="A revert may restore partial documents.">
          {rows.moves.map(({ from, to, failed }) => (
            <p key={`${from} ${to}`}>
              {failed > 0
                ? `Table ${to} has no part for ${plural(failed, "row")} of table ${from}.`
                : `Table ${from} is still being checked for rows with missing parts.`}
            </p>
          ))}
          {rows.needsApproval &&
            "Before you revert, delete the remaining parts, write the missing ones, or approve the partial documents."}
        </Notice>
      )}
      {rows.untracked.map((table) => (
        <Notice key={table} tone="warning" title={`A revert can restore partial documents in table ${table}.`}>
          The change split this table. A row that was deleted from only some of its parts returns without the deleted
          fields. The cluster finds such rows only if it was at level 3 at the switch. Before a revert, compare the keys
          of the parts. After it, delete or rewrite the documents that lack fields.
        </Notice>
      ))}
    </>
  );
}
