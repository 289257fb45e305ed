import { FileDown } from "lucide-react";
import { memo, type ReactNode } from "react";
import { Link } from "react-router";
import { parseJson } from "../../api/json";
import { Badge, RelativeTime } from "../../components";
import { highlightJson } from "../../components/Json";
import { formatBytes, formatCount } from "../../format";
import { keyLabel, rowPath } from "./keys";
import type { LiveRow } from "./livePage";
import type { Row } from "./rows";
import type { Source } from "./source";

const COLUMNS_MAX = 12;
const PREVIEW_MAX = 120;

function preview(json: string): ReactNode {
  if (json.length > PREVIEW_MAX) {
    const start = `${json.slice(0, PREVIEW_MAX)}…`;
    return json.startsWith('"') ? <span className="json-string">{start}</span> : highlightJson(start);
  }
  // Parsing a string turns escapes such as \u00e9 into their characters.
  return highlightJson(json.startsWith('"') ? JSON.stringify(parseJson(json)) : json);
}

/** Summarizes a row's whole value on one line. */
export function ValueSummary({ row }: { row: Row }): ReactNode {
  if (row.meta?.value) {
    return (
      <span className="data-file">
        <FileDown size={14} aria-hidden /> {row.meta.value.media}, {formatBytes(row.meta.value.bytes)}
      </span>
    );
  }
  if (row.json !== undefined) {
    return <code>{preview(row.json)}</code>;
  }
  const bytes = Math.floor(((row.base64?.replace(/=+$/, "").length ?? 0) * 3) / 4);
  return <span className="muted">{bytes === 0 ? "Empty" : `Binary, ${formatBytes(bytes)}`}</span>;
}

/** Returns the field names on the page: the fields of the index, and then the others in order of appearance. */
function fieldNames(rows: LiveRow[], indexed: string[]): string[] {
  const present = new Set(rows.flatMap((row) => [...(row.fields?.keys() ?? [])]));
  const leading = indexed.map((pointer) => pointer.replace(/^\//, "").split("/")[0] ?? "");
  return [...new Set([...leading.filter((name) => present.has(name)), ...present])];
}

interface RowGridProps {
  source: Source;
  index?: string;
  rows: LiveRow[];
}

export const RowGrid = memo(function RowGrid({ source, index, rows }: RowGridProps): ReactNode {
  const all = fieldNames(rows, source.indexes.find(({ name }) => name === index)?.fields ?? []);
  const names = all.slice(0, COLUMNS_MAX);
  const expires = rows.some((row) => row.meta?.expires_at_ms != null);
  return (
    <>
      <div className="data-grid" role="region" aria-label="Page of rows" tabIndex={0}>
        <table className="table" aria-label="Rows">
          <thead>
            <tr>
              <th scope="col">Key</th>
              {names.map((name) => (
                <th key={name} scope="col" className="mono">
                  {name.slice(0, PREVIEW_MAX) || '""'}
                </th>
              ))}
              {names.length === 0 && <th scope="col">Value</th>}
              {source.rules && (
                <>
                  <th scope="col" className="cell-number">
                    Version
                  </th>
                  <th scope="col">Written</th>
                </>
              )}
              {expires && <th scope="col">Expires</th>}
            </tr>
          </thead>
          <tbody>
            {rows.map((row) => (
              <tr key={row.key.hex} className={row.change && (row.change.fields ? "data-changed" : "data-added")}>
                <td>
                  <Link className="mono data-key" to={rowPath(source, row.key)}>
                    {keyLabel(row.key)}
                  </Link>{" "}
                  {row.key.text === undefined && <Badge>Binary</Badge>}
                  {row.change && <span className="visually-hidden">{row.change.fields ? "changed" : "new"}</span>}
                </td>
                {names.some((name) => row.fields?.has(name)) ? (
                  names.map((name) => (
                    <td key={name} className={row.change?.fields?.has(name) ? "data-changed-field" : undefined}>
                      <code>{preview(row.fields?.get(name) ?? "")}</code>
                    </td>
                  ))
                ) : (
                  <td colSpan={Math.max(names.length, 1)}>
                    <ValueSummary row={row} />
                  </td>
                )}
                {row.meta && (
                  <>
                    <td className="cell-number">{formatCount(row.meta.version)}</td>
                    <td>
                      <RelativeTime ms={row.meta.changed_ms} />
                    </td>
                  </>
                )}
                {expires && <td>{row.meta?.expires_at_ms != null && <RelativeTime ms={row.meta.expires_at_ms} />}</td>}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {all.length > names.length && (
        <p className="data-note muted">Only the first {COLUMNS_MAX} fields have columns. Open a row to see all.</p>
      )}
    </>
  );
});
