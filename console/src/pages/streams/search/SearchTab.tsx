import { Search, SearchX } from "lucide-react";
import { useState, type ReactNode } from "react";
import { Badge, Button, Card, Empty, ErrorNotice, Field } from "../../../components";
import { formatBytes, formatCount, plural } from "../../../format";
import { BytesPreview } from "../BytesView";
import { RecordTable } from "../RecordTable";
import { nounOf, type Source } from "../source";
import { MATCHES_MAX, type Match } from "./scan";
import { useSearch, type SearchState } from "./useSearch";

const SHOWN_EXCERPTS_MAX = 4;
const INCOMPLETE = { running: "Searching", ended: "Limit reached", cancelled: "Cancelled", failed: "Failed" };

function describe({ scan }: SearchState, source: Source): string {
  const found = plural(scan.earlierMatches + scan.matches.length, "match", "matches");
  const partitions = ` from ${formatCount(scan.partitions)} of ${plural(source.partitions.length, "partition")}`;
  const left = scan.cursors.reduce((sum, { partition, before }) => {
    const { start = 0, end = 0 } = source.partitions[partition] ?? {};
    return sum + Math.max(0, (before ?? end) - start);
  }, 0);
  return [
    `${found} in ${plural(scan.records, nounOf(source))} (${formatBytes(scan.bytes)})${source.kind === "topic" ? partitions : ""}.`,
    scan.cursors.length > 1 && "Partitions take turns, so newer matches may follow.",
    left > 0 && `Up to ${formatCount(left)} more to search.`,
    scan.earlierMatches > 0 && `The first ${formatCount(scan.earlierMatches)} matches are no longer shown.`,
  ]
    .filter(Boolean)
    .join(" ");
}

function Excerpts({ excerpts }: Pick<Match, "excerpts">): ReactNode {
  const hidden = excerpts.length - SHOWN_EXCERPTS_MAX;
  return (
    <>
      {excerpts.slice(0, SHOWN_EXCERPTS_MAX).map(({ label, name, before, match, after }, position) => (
        <div key={position} className="record-excerpt">
          <bdi className="muted">
            {label} {name && <BytesPreview bytes={name} ifNull={null} />}
          </bdi>
          {name && " "}
          <code>
            {before}
            <mark>{match}</mark>
            {after}
          </code>
        </div>
      ))}
      {hidden > 0 && (
        <div className="record-excerpt muted">{plural(hidden, "more match", "more matches")} in headers</div>
      )}
    </>
  );
}

function Matches({ state: { scan, status } }: { state: SearchState }): ReactNode {
  const [expanded, setExpanded] = useState<Match>();
  const none = scan.earlierMatches > 0 ? "No more matches" : "No matches";
  return (
    <RecordTable
      label="Matches"
      records={scan.matches.toSorted((a, b) => b.time_ms - a.time_ms)}
      isExpanded={(match) => match === expanded}
      onExpand={setExpanded}
      annotate={({ excerpts }) => <Excerpts excerpts={excerpts} />}
      empty={
        <Empty
          icon={status === "running" ? Search : SearchX}
          title={scan.cursors.length > 0 ? `${none} so far` : none}
        />
      }
    />
  );
}

export function SearchTab({ source }: { source: Source }): ReactNode {
  const [criteria, setCriteria] = useState({ text: "", within: "all" });
  const { state, run, cancel } = useSearch(source);
  const isComplete = state?.scan.cursors.length === 0;
  return (
    <Card flush>
      <form
        role="search"
        className="records-toolbar records-search"
        onSubmit={(event) => {
          event.preventDefault();
          void run(criteria);
        }}
      >
        <Field label="Contains">
          <input
            className="mono"
            required
            spellCheck={false}
            value={criteria.text}
            onChange={({ target }) => setCriteria({ ...criteria, text: target.value })}
          />
        </Field>
        <Field label="Search in">
          <select value={criteria.within} onChange={({ target }) => setCriteria({ ...criteria, within: target.value })}>
            <option value="all">Key, value and headers</option>
            <option value="key">Key</option>
            <option value="value">Value</option>
            <option value="headers">Headers</option>
          </select>
        </Field>
        <Button type="submit" variant="primary" icon={Search}>
          Search
        </Button>
      </form>
      {state ? (
        <>
          <div className="row records-status" role="group" aria-label="Progress">
            <Badge tone={isComplete ? "good" : state.status === "running" ? "info" : "warning"}>
              {isComplete ? "Complete" : INCOMPLETE[state.status]}
            </Badge>
            <span className="muted">{describe(state, source)}</span>
            {state.status === "running" && (
              <Button small onClick={cancel}>
                Cancel
              </Button>
            )}
            {state.status !== "running" && !isComplete && (
              <Button small onClick={() => void run(state.criteria, state.scan)}>
                {state.scan.matches.length >= MATCHES_MAX ? "Next matches" : "Continue"}
              </Button>
            )}
          </div>
          {state.status === "failed" && (
            <div className="load-error">
              <ErrorNotice error={state.error} title="The search was interrupted." />
            </div>
          )}
          <Matches state={state} />
        </>
      ) : (
        <Empty icon={Search} title={source.kind === "topic" ? "Search all partitions" : "Search this stream"}>
          The search starts with the newest {nounOf(source)}s, and ignores case.
        </Empty>
      )}
    </Card>
  );
}
