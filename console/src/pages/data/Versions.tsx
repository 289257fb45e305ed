import { keepPreviousData, useQuery } from "@tanstack/react-query";
import type { ReactNode } from "react";
import { Link, useSearchParams } from "react-router";
import { Badge, Button, Card, Empty, Loaded, Table } from "../../components";
import { formatCount, formatTime } from "../../format";
import { comparable, DocumentDiff } from "./DocumentDiff";
import { Download, readFile } from "./Download";
import { ValueSummary } from "./RowGrid";
import { readVersions, type Row } from "./rows";
import { withParameters } from "./scan";
import type { Source } from "./source";

const PAGE_SIZE = 10;

/** Lists a document's retained versions, and compares the selected one with the current document. */
export function Versions({ source, id, current }: { source: Source; id: string; current?: Row }): ReactNode {
  const [search, setSearch] = useSearchParams();
  const cursor = search.get("cursor") ?? undefined;
  const versions = useQuery({
    // The history changes with the document, so the ETag replaces polling.
    queryKey: ["data", "versions", source.table, id, cursor, current?.meta?.etag],
    queryFn: ({ signal }) => readVersions({ collection: source.table, id }, { limit: PAGE_SIZE, cursor }, signal),
    placeholderData: keepPreviousData,
    gcTime: 0,
  });
  const go = (next: string | undefined): void => setSearch(withParameters(search, { cursor: next, version: false }));
  const isCurrent = (row: Row): boolean => row.meta?.etag === current?.meta?.etag;
  const isSelected = (row: Row): boolean => !isCurrent(row) && String(row.meta?.version) === search.get("version");
  const nameOf = (row: Row): string => `Version ${formatCount(row.meta?.version)}`;

  const version = (row: Row): ReactNode => {
    const toggled = withParameters(search, { version: !isSelected(row) && String(row.meta?.version) });
    return isCurrent(row) ? (
      <>
        {nameOf(row)} <Badge tone="good">Current</Badge>
      </>
    ) : (
      <Link to={`?${toggled.toString()}`} aria-expanded={isSelected(row)}>
        {nameOf(row)}
      </Link>
    );
  };
  const download = (row: Row): ReactNode => (
    <Download
      label="Download"
      accessibleLabel={`Download ${nameOf(row).toLowerCase()}`}
      rowKey={row.key}
      suffix={row.json === undefined ? "" : ".json"}
      read={() => row.json ?? readFile(source, row)}
    />
  );
  const comparison = (row: Row): ReactNode => (
    <DocumentDiff
      before={comparable(row)}
      after={current ? comparable(current) : ""}
      beforeLabel={nameOf(row)}
      afterLabel={current ? `${nameOf(current)} (current)` : "Deleted"}
    />
  );
  const next = versions.data?.next;
  return (
    <Card
      title="Versions"
      description="Select an earlier version to compare it with the current document."
      flush
      actions={
        (cursor ?? next) !== undefined && (
          <>
            <Button small disabled={cursor === undefined} onClick={() => go(undefined)}>
              Newest
            </Button>
            <Button small disabled={next === undefined} onClick={() => go(next)}>
              Older
            </Button>
          </>
        )
      }
    >
      <Loaded query={versions}>
        {({ rows }) => (
          <Table
            label="Versions"
            rows={rows}
            rowKey={(row, position) => row.meta?.etag ?? position}
            empty={<Empty title="No versions are retained" />}
            detail={(row) => isSelected(row) && comparison(row)}
            columns={[
              { header: "Version", kind: "nowrap", cell: version },
              { header: "Written", kind: "nowrap", cell: (row) => formatTime(row.meta?.changed_ms) },
              { header: "Content", kind: "wide", cell: (row) => <ValueSummary row={row} /> },
              { header: "Actions", kind: "actions", cell: download },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
