import { useMemo, useState, type ReactNode } from "react";
import { useSearchParams } from "react-router";
import { hasCode } from "../api/error";
import { Card, Notice } from "../components";
import { ActivityChart } from "./ActivityChart";
import { HISTORY_MS } from "./history";
import { HOUR_MS, useRecorded, type RecordedMember } from "./recorded";
import { ResourceChart, RESOURCES } from "./ResourceChart";
import { onlyMember } from "./timeline";

function describeMissing({ name, missing }: RecordedMember): string {
  return missing === "unsupported"
    ? `Member ${name} runs an earlier release, which records no history. The charts may omit its requests.`
    : `Member ${name} did not respond, so its history is missing or incomplete.`;
}

function describeError(error: Error): string {
  return hasCode(error, "not_found")
    ? "This node runs an earlier release, which records no history."
    : `The history could not be updated: ${error.message}`;
}

/** The charts of the cluster, or of the member `node`. */
export function Charts({ node }: { node?: number }): ReactNode {
  const [search, setSearch] = useSearchParams();
  const isShort = search.get("period") === "5m";
  const periodMs = isShort ? HISTORY_MS : HOUR_MS;
  const query = useRecorded();
  // A query without data clears its error during each poll.
  const [error, setError] = useState(query.error);
  if (!query.isPending && error !== query.error) {
    setError(query.error);
  }
  const recorded = useMemo(() => query.data && onlyMember(query.data, node), [query.data, node]);
  const gaps = error
    ? [describeError(error)]
    : (recorded?.members.filter(({ missing }) => missing).map(describeMissing) ?? []);
  return (
    <>
      <div className="row row-spread">
        <h2>Activity and resources</h2>
        <select
          aria-label="Period"
          value={isShort ? "5m" : "1h"}
          onChange={({ target }) => setSearch({ period: target.value }, { replace: true })}
        >
          <option value="1h">Last hour</option>
          <option value="5m">Last 5 minutes</option>
        </select>
      </div>
      {gaps.length > 0 && <Notice tone="warning">{gaps.join(" ")}</Notice>}
      <div className="columns">
        <Card title="Throughput per second">
          <ActivityChart chart="throughput" node={node} periodMs={periodMs} />
        </Card>
        <Card title="Request latency">
          <ActivityChart chart="latency" node={node} periodMs={periodMs} />
        </Card>
        <Card title="Errors per second">
          <ActivityChart chart="errors" node={node} periodMs={periodMs} />
        </Card>
      </div>
      {recorded?.members.some(({ readings }) => readings.length > 0) && (
        <div className="columns chart-members">
          {RESOURCES.map((resource) => (
            <ResourceChart key={resource.label} resource={resource} recorded={recorded} periodMs={periodMs} />
          ))}
        </div>
      )}
    </>
  );
}
