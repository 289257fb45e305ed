import { Pause, Play, SearchX } from "lucide-react";
import { useEffect, useState, type ReactNode } from "react";
import { useLocation, useSearchParams } from "react-router";
import { useApi } from "../../api/query";
import { Button, Card, Empty, Json, Loaded, Page } from "../../components";
import { Permitted } from "../../components/Permitted";
import { formatCount, formatDuration, plural } from "../../format";
import { DocumentEditor } from "./DocumentEditor";
import { Filters } from "./Filters";
import type { Key } from "./keys";
import { useLivePage } from "./livePage";
import { MatchCount } from "./MatchCount";
import { Pager } from "./Pager";
import { RowCount } from "./RowCount";
import { RowGrid } from "./RowGrid";
import { pollInterval, type Scan } from "./rows";
import { isFiltered, scanCommand, scanOfSearch, withParameters } from "./scan";
import type { Source } from "./source";
import { expirySummary, historySummary, indexSummary, KindBadge, ReadOnlyNotice } from "./SourceLabels";

const COUNT_POLL_MS = 15_000;

function NoRows({ source, scan }: { source: Source; scan: Scan }): ReactNode {
  if (scan.cursor !== undefined) {
    return <Empty title="There are no more rows" />;
  }
  return isFiltered(scan) ? (
    <Empty icon={SearchX} title="No rows match" />
  ) : (
    <Empty title={`This ${source.rules ? "collection" : "table"} is empty`} />
  );
}

interface BrowserProps {
  source: Source;
  scan: Scan;
  /** Receives the first key of the visible page. */
  onFirstKey: (key: Key | undefined) => void;
}

function Browser({ source, scan, onFirstKey }: BrowserProps): ReactNode {
  const [search, setSearch] = useSearchParams();
  const state: unknown = useLocation().state;
  const isPaused = search.has("paused");
  const query = useLivePage(source, scan, isPaused);
  const page = query.data;
  const firstKey = page?.rows[0]?.key;
  useEffect(() => onFirstKey(firstKey), [firstKey, onFirstKey]);
  const togglePause = (): void => setSearch(withParameters(search, { paused: !isPaused }), { replace: true, state });
  return (
    <Card flush>
      <Filters source={source} scan={scan} />
      <div className="data-toolbar row row-spread">
        <div className="row">
          <Button small icon={isPaused ? Play : Pause} onClick={togglePause}>
            {isPaused ? "Resume" : "Pause"}
          </Button>
          <span className="muted">
            <i className={`dot text-${isPaused || query.isError ? "neutral" : "good"}`} />
            {isPaused ? "Paused" : `Updates every ${formatDuration(pollInterval(page))}`}
            {page && ` · ${plural(page.rows.length, "row")} at log index ${formatCount(page.index)}`}
          </span>
          {isFiltered(scan) && (scan.index !== undefined || scan.equals === undefined) && (
            <MatchCount source={source} scan={scan} />
          )}
        </div>
        <Pager source={source} scan={scan} page={page} />
      </div>
      <Loaded query={query}>
        {({ rows, next }) =>
          rows.length === 0 && next !== undefined ? (
            <Empty icon={SearchX} title="No match so far. The next page searches further rows" />
          ) : rows.length === 0 ? (
            <NoRows source={source} scan={scan} />
          ) : (
            <RowGrid source={source} index={scan.index} rows={rows} />
          )
        }
      </Loaded>
    </Card>
  );
}

function Schema({ collection }: { collection: string }): ReactNode {
  const query = useApi("/v1/collections/{collection}", { path: { collection }, exact: true }, { pollMs: 30_000 });
  return (
    <Card title="Schema" description="Every write is validated against this JSON Schema.">
      <Loaded query={query}>{({ rules }) => <Json value={rules.schema} />}</Loaded>
    </Card>
  );
}

export function TablePage({ source }: { source: Source }): ReactNode {
  const scan = scanOfSearch(useSearchParams()[0]);
  const [firstKey, setFirstKey] = useState<Key>();
  const { app, table, rules } = source;
  const summary: [string, ReactNode][] = [
    [rules ? "Documents" : "Rows", <RowCount source={source} pollMs={COUNT_POLL_MS} />],
    ["Indexes", indexSummary(source)],
  ];
  if (rules) {
    summary.push(["Earlier versions", historySummary(source)], ["Expiry rule", expirySummary(source)]);
  }
  return (
    <Page
      title={rules ? table : `${app} / ${table}`}
      badges={<KindBadge source={source} />}
      parents={[["Data", "/data"]]}
      actions={rules && <DocumentEditor source={source} />}
      command={scanCommand(source, scan, firstKey)}
    >
      <dl className="data-summary">
        {summary.map(([label, value]) => (
          <div key={label}>
            <dt>{label}</dt>
            <dd>{value}</dd>
          </div>
        ))}
      </dl>
      <ReadOnlyNotice source={source} />
      <Permitted permission={`read ${app} ${table}`} purpose={`read this ${rules ? "collection" : "table"}`}>
        <Browser source={source} scan={scan} onFirstKey={setFirstKey} />
      </Permitted>
      {rules?.schema != null && <Schema collection={table} />}
    </Page>
  );
}
