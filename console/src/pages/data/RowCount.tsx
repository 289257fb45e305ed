/** Row counts. The cluster stores none, so they come from range digests, which count rows without transferring them. */

import { useQuery } from "@tanstack/react-query";
import { useEffect, useRef, useState, type ReactNode } from "react";
import { api } from "../../api/client";
import { messageOf } from "../../api/error";
import { Button } from "../../components";
import { formatCount } from "../../format";
import type { Source } from "./source";

const DIGEST = "/v1/apps/{app}/tables/{table}/digest";

interface Count {
  rows: number;
  isComplete: boolean;
}

let lastCount: Promise<unknown> = Promise.resolve();

/** Counts the first range, or returns null without permission. Counts run in turn, to spare the node and the browser's connections. */
function countFirstRange({ app, table }: Source, signal: AbortSignal): Promise<Count | null> {
  const count = lastCount.then(async () => {
    // As in `usePermission`, a failed check leaves the decision to the request itself.
    const check = api.get("/v1/access/allowed", { query: { right: `read ${app} ${table}` }, signal });
    const { allowed } = await check.catch(() => ({ allowed: true }));
    const range = allowed ? await api.get(DIGEST, { path: { app, table }, signal }) : null;
    return range && { rows: range.rows, isComplete: range.next == null };
  });
  lastCount = count.catch(() => undefined);
  return count;
}

/** Shows the number of rows. For a large table it shows a lower bound, and counts all rows on request. */
export function RowCount({ source, pollMs = false }: { source: Source; pollMs?: number | false }): ReactNode {
  const { app, table } = source;
  const first = useQuery({
    queryKey: ["data", "count", app, table],
    queryFn: ({ signal }) => countFirstRange(source, signal),
    refetchInterval: ({ state }) => (state.data?.isComplete === false ? false : pollMs),
    refetchOnWindowFocus: false,
  });
  const [full, setFull] = useState<Count & { error?: string }>();
  const running = useRef<AbortController>(undefined);
  useEffect(() => () => running.current?.abort(), []);

  const countAll = async (): Promise<void> => {
    const { signal } = (running.current = new AbortController());
    let [rows, cursor]: [number, string | undefined] = [0, undefined];
    try {
      do {
        setFull({ rows, isComplete: false });
        const range: { rows: number; next?: string | null } = await api.get(DIGEST, {
          path: { app, table },
          query: { cursor },
          signal,
        });
        [rows, cursor] = [rows + range.rows, range.next ?? undefined];
      } while (cursor !== undefined);
      setFull({ rows, isComplete: true });
    } catch (error) {
      setFull({ rows, isComplete: false, error: messageOf(error) });
    }
  };

  if (first.data == null) {
    const text = first.data === null ? "No access" : first.isError ? "Unavailable" : "Counting…";
    const reason = first.data === null ? `You lack the permission “read ${app} ${table}”.` : first.error?.message;
    return (
      <span className="muted" title={reason}>
        {text}
      </span>
    );
  }
  if (first.data.isComplete) {
    return formatCount(first.data.rows);
  }
  const isCounting = full !== undefined && !full.isComplete && full.error === undefined;
  return (
    <span className="data-count">
      {full?.error !== undefined && (
        <span role="alert" className="text-danger" title={full.error}>
          The count failed.
        </span>
      )}
      {full?.isComplete ? formatCount(full.rows) : `${formatCount(Math.max(first.data.rows, full?.rows ?? 0))}+`}
      <Button small disabled={isCounting} onClick={() => void countAll()}>
        {isCounting ? "Counting…" : full?.isComplete ? "Count again" : "Count all"}
      </Button>
    </span>
  );
}
