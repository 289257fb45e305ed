import { diffLines } from "diff";
import { useMemo, type ReactNode } from "react";

const CONTEXT_LINES = 3;
const DIFF_TIMEOUT_MS = 200;

interface DiffRow {
  before?: string;
  after?: string;
  isChanged: boolean;
}

/** Aligns the lines of two texts. If that takes too long, all lines count as changed. */
function align(before: string, after: string): DiffRow[] {
  const parts = diffLines(`${before}\n`, `${after}\n`, { timeout: DIFF_TIMEOUT_MS }) ?? [
    { value: `${before}\n`, removed: true, added: false },
    { value: `${after}\n`, removed: false, added: true },
  ];
  const rows: DiffRow[] = [];
  // The first removed line that has no added line beside it yet.
  let unpaired = 0;
  for (const part of parts) {
    for (const line of part.value.split("\n").slice(0, -1)) {
      if (part.removed) {
        rows.push({ before: line, isChanged: true });
      } else if (part.added) {
        rows[unpaired] = { ...rows[unpaired], after: line, isChanged: true };
        unpaired += 1;
      } else {
        unpaired = rows.push({ before: line, after: line, isChanged: false });
      }
    }
  }
  return rows;
}

interface DiffProps {
  before: string;
  after: string;
  beforeLabel: string;
  afterLabel: string;
  /** Hides unchanged lines that are not near a change. */
  collapse?: boolean;
}

/** Shows two texts side by side, with their differing lines marked. */
export function Diff({ before, after, beforeLabel, afterLabel, collapse }: DiffProps): ReactNode {
  const rows = useMemo(() => align(before, after), [before, after]);
  const isShown = (position: number): boolean =>
    !collapse ||
    rows.slice(Math.max(0, position - CONTEXT_LINES), position + CONTEXT_LINES + 1).some((row) => row.isChanged);
  return (
    <table className="diff">
      <thead>
        <tr>
          <th scope="col">{beforeLabel}</th>
          <th scope="col">{afterLabel}</th>
        </tr>
      </thead>
      <tbody>
        {rows.map((row, position) => {
          if (!isShown(position)) {
            const startsGap = position === 0 || isShown(position - 1);
            return startsGap ? (
              <tr key={position} className="diff-gap">
                <td colSpan={2}>Unchanged lines</td>
              </tr>
            ) : null;
          }
          const isRemoved = row.isChanged && row.before !== undefined;
          const isAdded = row.isChanged && row.after !== undefined;
          return (
            <tr key={position}>
              <td className={isRemoved ? "diff-removed" : undefined}>
                {isRemoved ? <del>{row.before}</del> : row.before}
              </td>
              <td className={isAdded ? "diff-added" : undefined}>{isAdded ? <ins>{row.after}</ins> : row.after}</td>
            </tr>
          );
        })}
      </tbody>
    </table>
  );
}
