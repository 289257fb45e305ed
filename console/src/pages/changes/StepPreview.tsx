/** The dry runs of an upgrade's revert and finalization. They only inform, and never disable their dialog. */

import { useQuery, type UseQueryResult } from "@tanstack/react-query";
import { useId, type ReactNode } from "react";
import { api } from "../../api/client";
import { messageOf } from "../../api/error";
import type { Schemas } from "../../api/types";
import { Message, Notice } from "../../components";
import { plural } from "../../format";

const FIELDS_SHOWN_MAX = 20;

/** Runs a dry run each time that its dialog opens. Closing the dialog cancels it. */
function usePreview<T>(change: number, run: (signal: AbortSignal) => Promise<T>): UseQueryResult<T> {
  const id = useId();
  return useQuery({
    queryKey: ["step preview", change, id],
    queryFn: ({ signal }) => run(signal),
    // Otherwise, the refresh after the step would repeat the dry run on a change that has ended.
    staleTime: "static",
    gcTime: 0,
  });
}

interface PreviewProps {
  query: UseQueryResult<{ warnings?: string[] } | null>;
  children: ReactNode;
}

function Preview({ query, children }: PreviewProps): ReactNode {
  return (
    <div className="stack" role="status" aria-label="Dry run">
      {query.isPending && <Notice tone="neutral">The dry run is in progress. You can continue without it.</Notice>}
      {query.isError && (
        <Notice tone="warning" title="The dry run failed. You can continue without it.">
          <Message text={messageOf(query.error)} />
        </Notice>
      )}
      {children}
      {query.data?.warnings?.map((warning) => (
        <Notice key={warning} tone="warning">
          <Message text={warning} />
        </Notice>
      ))}
    </div>
  );
}

/** Shows `fallback` while the dry run has no result. */
export function RevertPreview({ change, fallback }: { change: number; fallback: ReactNode }): ReactNode {
  const query = usePreview(change, (signal) =>
    api.post("/v1/changes/{change}/revert/dry-run", { path: { change }, signal }),
  );
  const { blocker, warnings } = query.data ?? {};
  return (
    <Preview query={query}>
      {!query.data && fallback}
      {blocker && (
        <Notice tone="danger" title="The cluster would reject this revert.">
          <Message text={blocker} />
        </Notice>
      )}
      {!blocker && warnings?.length === 0 && (
        <Notice tone="good">The dry run found no problems. All writes made since the switch are kept.</Notice>
      )}
    </Preview>
  );
}

interface Findings {
  tables: Schemas["DroppedValues"][];
  warnings: string[];
}

/** Examines the first page of each table, so that opening the dialog does not scan a large table. */
async function examineTables(change: number, signal: AbortSignal): Promise<Findings> {
  const findings: Findings = { tables: [], warnings: [] };
  let cursor: string | null | undefined;
  do {
    const page: Schemas["FinalizePreview"] = await api.post("/v1/changes/{change}/finalize/dry-run", {
      path: { change },
      body: { cursor: cursor ?? undefined },
      signal,
    });
    if (page.findings) {
      findings.tables.push(page.findings);
    }
    if (cursor == null) {
      findings.warnings = page.warnings;
    }
    cursor = page.next_table;
  } while (cursor != null);
  return findings;
}

function TableFindings({ change, found }: { change: number; found: Schemas["DroppedValues"] }): ReactNode {
  const fields = Object.entries(found.fields).sort(([, first], [, second]) => second - first);
  const hasLosses = found.dropped > 0 || found.unreadable > 0;
  const rows = `${found.is_complete ? "the" : "the first"} ${plural(found.examined, "row")}`;
  return (
    <Notice
      tone={hasLosses || !found.is_complete ? "warning" : "good"}
      title={`Finalizing discards ${plural(found.dropped, "value")} from ${rows} of table ${found.table}.`}
    >
      {fields.slice(0, FIELDS_SHOWN_MAX).map(([pointer, count]) => (
        <p key={pointer}>
          {pointer === "" ? "Whole rows" : <code>{pointer}</code>}: {plural(count, "value")}
        </p>
      ))}
      {fields.length > FIELDS_SHOWN_MAX && <p>Only the {FIELDS_SHOWN_MAX} most frequent fields are shown.</p>}
      {found.unreadable > 0 && (
        <p>
          The new version cannot read {plural(found.unreadable, "row")}
          {found.unreadable_keys.length > 0 && `, including ${found.unreadable_keys.join(", ")}`}.
        </p>
      )}
      {found.is_redacted && <p>Fields and keys are hidden, because you may not read this table.</p>}
      {!found.is_complete && !found.is_redacted && (
        <p>
          To examine every row, run <code>seachange change finalize {change} --dry-run</code>.
        </p>
      )}
    </Notice>
  );
}

export function FinalizePreview({ change }: { change: number }): ReactNode {
  const query = usePreview(change, (signal) => examineTables(change, signal));
  return (
    <Preview query={query}>
      {query.data?.tables.length === 0 && <Notice tone="good">Finalizing discards no values.</Notice>}
      {query.data?.tables.map((found) => (
        <TableFindings key={found.table} change={change} found={found} />
      ))}
    </Preview>
  );
}
