/** The progress of a migration's tables, streams and topics. */

import type { ReactNode } from "react";
import type { Schemas } from "../../api/types";
import { Message, Notice, Progress, Table } from "../../components";
import { formatCompact, formatCount, formatDuration } from "../../format";
import { isRunning, type Copy } from "./pair";
import { useRates } from "./rates";

function formatRate(rate: number | undefined): string {
  return rate === undefined ? "–" : `${formatCompact(Math.round(rate))}/s`;
}

interface AmountProps {
  name: string;
  copied: number;
  total?: number | null;
  isComplete: boolean;
}

function Amount({ name, copied, total, isComplete }: AmountProps): ReactNode {
  return (
    <div className="copy-amount">
      {total != null && (
        <Progress
          label={`Progress of ${name}`}
          value={total === 0 ? 1 : copied}
          total={total || 1}
          tone={isComplete ? "good" : "info"}
        />
      )}
      <span className="nowrap">
        {formatCount(copied)}
        {total != null && <span className="muted"> of {formatCount(total)}</span>}
      </span>
    </div>
  );
}

function nameOf({ from, to, command }: Schemas["MigrationTableRecord"]): string {
  if (command != null) {
    return `${from} → command ${command}`;
  }
  return to === "" ? `${from} (for lookups)` : to === from ? from : `${from} → ${to}`;
}

export function CopiedTables({ copy }: { copy: Copy }): ReactNode {
  const { details, progress, sampledAt } = copy;
  const reads = details.tables.map(({ read }) => read);
  const rates = useRates(reads, sampledAt.details);
  if (details.tables.length === 0) {
    return null;
  }
  const rows = details.tables.map((table, position) => {
    const [source, measured] = [details.sources?.[position], progress?.tables[position]];
    const counts = {
      filtered: source?.filtered,
      skipped: source ? source.skipped : table.left_out,
      transformed: source?.transformed,
      retried: source?.retried,
      untraced: source?.untraced,
      "only in the target": details.targets?.find((target) => target.table === table.to)?.target_only,
    };
    return {
      ...table,
      copied: measured?.copied ?? source?.rows ?? table.read,
      total: measured?.total,
      rate: isRunning(details) ? rates[position] : undefined,
      remarks: Object.entries(counts).flatMap(([what, count]) => (count ? `${formatCount(count)} ${what}` : [])),
    };
  });
  const position = ({ reached, rate, total, copied }: (typeof rows)[number]): string => {
    if (reached != null) {
      // Uploaded rows have no source index.
      return reached > 0 ? `Entry ${formatCount(reached)}` : "Complete";
    }
    if (!isRunning(details)) {
      return "Incomplete";
    }
    return rate && total && total > copied
      ? `${formatDuration(((total - copied) / rate) * 1000)} left`
      : "Initial copy";
  };
  return (
    <Table
      label="Tables"
      rows={rows}
      rowKey={(_table, position) => position}
      detail={({ stuck, remarks }) =>
        (stuck != null || remarks.length > 0) && (
          <div className="stack">
            {remarks.length > 0 && <span className="muted">Rows: {remarks.join(", ")}</span>}
            {stuck != null && (
              <Notice tone="danger" title="A row cannot be imported, and blocks the following rows.">
                <Message text={stuck} />
              </Notice>
            )}
          </div>
        )
      }
      columns={[
        { header: "Table", kind: "wide", cell: nameOf },
        { header: "Rows", cell: (row) => <Amount {...row} name={row.from} isComplete={row.reached != null} /> },
        { header: "Written", kind: "number", cell: ({ written }) => formatCount(written) },
        { header: "Deleted", kind: "number", cell: ({ deleted }) => formatCount(deleted) },
        { header: "Rate", kind: "number", cell: ({ rate }) => formatRate(rate) },
        { header: "Source position", kind: "number", cell: position },
      ]}
    />
  );
}

export function CopiedLogs({ copy }: { copy: Copy }): ReactNode {
  const { details, progress, sampledAt } = copy;
  const isTopics = details.engine === "topics";
  const recorded = (details.streams ?? []).map(({ name, taken }) => ({
    name: isTopics ? "All topics" : name,
    copied: taken,
  }));
  const logs: Schemas["CopyProgress"][] = (isTopics ? progress?.topics : progress?.streams) ?? recorded;
  const rates = useRates(progress ? logs.map(({ copied }) => copied) : [], sampledAt.progress);
  if (logs.length === 0) {
    return null;
  }
  return (
    <Table
      label={isTopics ? "Topics" : "Streams"}
      rows={logs.map((log, position) => ({ ...log, rate: rates[position] }))}
      rowKey={({ name }) => name}
      columns={[
        { header: isTopics ? "Topic" : "Stream", kind: "wide", cell: ({ name }) => name },
        {
          header: isTopics ? "Records" : "Events",
          cell: (log) => <Amount {...log} isComplete={details.stage === "ready"} />,
        },
        { header: "Rate", kind: "number", cell: ({ rate }) => formatRate(rate) },
        {
          header: "Behind by",
          kind: "number",
          cell: ({ copied, total }) => formatCount(total == null ? null : Math.max(0, total - copied)),
        },
      ]}
    />
  );
}
