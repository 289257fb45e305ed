import { useQuery } from "@tanstack/react-query";
import type { ReactNode } from "react";
import { api } from "../../api/client";
import type { Schemas } from "../../api/types";
import { Button } from "../../components";
import { formatCount, plural } from "../../format";
import type { Scan } from "./rows";
import type { Source } from "./source";

type Count = Schemas["DocumentCount"];
type Selection = Pick<Scan, "equals" | "prefix" | "start" | "end" | "filter"> & { by?: string };

/** Counts at one log index. Only a count of several pages needs a read view for that. */
async function countMatches({ app, table, rules }: Source, selection: Selection, signal: AbortSignal): Promise<Count> {
  const read = (view?: string, cursor?: string): Promise<Count> => {
    const query = { ...selection, view, cursor };
    return rules
      ? api.get("/v1/collections/{collection}/count", { path: { collection: table }, query, signal })
      : api.get("/v1/apps/{app}/tables/{table}/count", { path: { app, table }, query, signal });
  };
  const first = await read();
  if (!first.more) {
    return first;
  }
  const { view } = await api.post("/v1/apps/{app}/views", { path: { app } });
  try {
    let total = await read(view);
    while (total.next != null) {
      const page = await read(view, total.next);
      total = { ...page, count: total.count + page.count, warnings: first.warnings };
    }
    return total;
  } finally {
    // The node closes an idle view automatically.
    await api.delete("/v1/apps/{app}/views", { path: { app }, query: { view } }).catch(() => undefined);
  }
}

/** Counts the rows that a scan selects, on request. */
export function MatchCount({ source, scan }: { source: Source; scan: Scan }): ReactNode {
  const { index: by, equals, prefix, start, end, filter } = scan;
  const selection = { by, equals, prefix, start, end, filter };
  const { data, error, isFetching, refetch } = useQuery({
    queryKey: ["data", "matches", source.app, source.table, selection],
    queryFn: ({ signal }) => countMatches(source, selection, signal),
    enabled: false,
    gcTime: 0,
  });
  return (
    <>
      <Button small disabled={isFetching} onClick={() => void refetch()}>
        {isFetching ? "Counting…" : "Count matches"}
      </Button>
      {error ? (
        <span role="alert" className="text-danger">
          {error.message}
        </span>
      ) : (
        data && (
          <span role="status">
            {plural(data.count, "matching row")} at log index {formatCount(data.index)}
            {data.count === 0 && data.warnings?.map((warning) => `; ${warning}`)}
          </span>
        )
      )}
    </>
  );
}
