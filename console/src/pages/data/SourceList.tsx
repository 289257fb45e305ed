import { useQuery } from "@tanstack/react-query";
import { Database, SearchX } from "lucide-react";
import type { ReactNode } from "react";
import { Link, useSearchParams } from "react-router";
import { api } from "../../api/client";
import { Badge, Card, Empty, Loaded, Page, Table, type Column } from "../../components";
import { cli } from "../../format/shell";
import { CreateCollection } from "./CreateCollection";
import { tablePath } from "./keys";
import { RowCount } from "./RowCount";
import { withParameters } from "./scan";
import { DOCUMENTS, indexesOf, isInternal, readCollections, type Source } from "./source";
import { expirySummary, historySummary, indexSummary } from "./SourceLabels";

/** Lists the collections, and the tables of each application's active version. */
async function readSources(signal: AbortSignal): Promise<Source[]> {
  const [collections, { apps }] = await Promise.all([readCollections(signal), api.get("/v1/apps", { signal })]);
  const tables = apps.flatMap(({ name: app, versions, in_force: activeVersion, removed }) => {
    const active = removed ? undefined : versions.find(({ manifest }) => manifest.version === activeVersion);
    const names = active?.manifest.tables?.map(({ name }) => name) ?? [];
    return names.map((table) => ({ app, table, indexes: indexesOf(active?.indexes ?? {}, table) }));
  });
  const isCollection = ({ app, table }: Source): boolean =>
    app === DOCUMENTS && collections.some((collection) => collection.table === table);
  const others = tables.filter((table) => !isCollection(table));
  return [...collections, ...others.sort((a, b) => Number(isInternal(a)) - Number(isInternal(b)))];
}

const link = (source: Source): ReactNode => (
  <>
    <Link to={tablePath(source)}>{source.table}</Link> {isInternal(source) && <Badge>Internal</Badge>}
  </>
);
const count = (source: Source): ReactNode => <RowCount source={source} />;

const COLLECTION_COLUMNS: Column<Source>[] = [
  { header: "Collection", cell: link },
  { header: "Indexes", cell: indexSummary },
  { header: "Schema", cell: ({ rules }) => (rules?.schema == null ? "None" : "Enforced") },
  { header: "Earlier versions", cell: historySummary },
  { header: "Expiry rule", cell: expirySummary },
  { header: "Documents", kind: "number", cell: count },
];

const TABLE_COLUMNS: Column<Source>[] = [
  { header: "Table", cell: link },
  { header: "Application", cell: ({ app }) => app },
  { header: "Indexes", cell: indexSummary },
  { header: "Rows", kind: "number", cell: count },
];

export function SourceList(): ReactNode {
  const [search, setSearch] = useSearchParams();
  const filter = search.get("filter") ?? "";
  const sources = useQuery({
    queryKey: ["data", "sources"],
    queryFn: ({ signal }) => readSources(signal),
    refetchInterval: 5000,
  });
  const matches = ({ app, table }: Source): boolean => `${app}/${table}`.includes(filter.trim().toLowerCase());
  const orNoMatch = (empty: ReactNode): ReactNode => (filter ? <Empty icon={SearchX} title="No names match" /> : empty);
  return (
    <Page
      title="Data"
      description="Collections of documents, and the tables of applications."
      command={cli("app", "list")}
      actions={
        <>
          <input
            type="search"
            aria-label="Filter by name"
            placeholder="Filter by name"
            value={filter}
            onChange={({ target }) => setSearch(withParameters(search, { filter: target.value }), { replace: true })}
          />
          <CreateCollection />
        </>
      }
    >
      <Loaded query={sources}>
        {(all) => (
          <>
            <Card title="Collections" description="JSON documents and files that clients write directly." flush>
              <Table
                label="Collections"
                rows={all.filter((source) => source.rules && matches(source))}
                rowKey={tablePath}
                columns={COLLECTION_COLUMNS}
                empty={orNoMatch(
                  <Empty icon={Database} title="There are no collections">
                    Create one to store documents without writing an application.
                  </Empty>,
                )}
              />
            </Card>
            <Card title="Tables" description="Read-only here: only an application’s commands change its rows." flush>
              <Table
                label="Tables"
                rows={all.filter((source) => !source.rules && matches(source))}
                rowKey={tablePath}
                columns={TABLE_COLUMNS}
                empty={orNoMatch(
                  <Empty icon={Database} title="There are no tables">
                    <Link to="/applications">Install an application</Link>
                  </Empty>,
                )}
              />
            </Card>
          </>
        )}
      </Loaded>
    </Page>
  );
}
