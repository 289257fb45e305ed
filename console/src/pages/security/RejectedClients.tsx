import { ShieldCheck } from "lucide-react";
import type { ReactNode } from "react";
import { useSearchParams } from "react-router";
import { useApi } from "../../api/query";
import type { Schemas } from "../../api/types";
import { Badge, Card, Empty, Loaded, Notice, RelativeTime, Table } from "../../components";
import { formatCount } from "../../format";

type Rejection = Schemas["RefusedRecord"] & { id: string; nodes: string[] };

const SHOWN_MAX = 200;

/** Adds up the members' records of the same client and reason, most recent first. */
function merge(members: Schemas["MemberRejections"][]): Rejection[] {
  const all = new Map<string, Rejection>();
  for (const { name, refused } of members) {
    for (const record of refused ?? []) {
      const id = JSON.stringify([record.principal, record.from, record.what, record.refused]);
      const { count = 0, last_ms: lastMs = 0, nodes = [] } = all.get(id) ?? {};
      const totals = { count: count + record.count, last_ms: Math.max(lastMs, record.last_ms) };
      all.set(id, { ...record, ...totals, id, nodes: [...nodes, name] });
    }
  }
  return [...all.values()].sort((a, b) => b.last_ms - a.last_ms);
}

function RejectionTable({ rejections, filter }: { rejections: Rejection[]; filter: string }): ReactNode {
  const matching = rejections.filter(({ principal, from, what }) =>
    [principal, from, what].some((text) => text.toLowerCase().includes(filter.toLowerCase())),
  );
  const status = ({ refused }: Rejection): ReactNode =>
    refused ? <Badge tone="danger">Rejected</Badge> : <Badge tone="warning">Would be rejected</Badge>;
  return (
    <>
      <Table
        label="Rejected clients"
        rows={matching.slice(0, SHOWN_MAX)}
        rowKey={(rejection) => rejection.id}
        empty={<Empty icon={ShieldCheck} title={filter ? "No clients match" : "No client has been rejected"} />}
        columns={[
          {
            header: "Principal",
            cell: ({ principal }) => principal || <span className="muted">Invalid credentials</span>,
          },
          { header: "From", kind: "nowrap", cell: ({ from }) => <code>{from}</code> },
          {
            header: "Missing permission or reason",
            cell: ({ principal, what }) => (principal ? <code>{what}</code> : what),
          },
          { header: "Status", cell: status },
          { header: "Nodes", cell: ({ nodes }) => nodes.join(", ") },
          { header: "Count", kind: "number", cell: ({ count }) => formatCount(count) },
          { header: "Last", cell: ({ last_ms: ms }) => <RelativeTime ms={ms} /> },
        ]}
      />
      {matching.length > SHOWN_MAX && (
        <p className="security-toolbar muted">
          These are the latest {SHOWN_MAX} of {formatCount(matching.length)}. Use the filter to find others.
        </p>
      )}
    </>
  );
}

export function RejectedClients(): ReactNode {
  const [search, setSearch] = useSearchParams();
  const filter = search.get("filter") ?? "";
  const query = useApi("/v1/access/refused/members", undefined, { pollMs: 5000 });
  const silent = query.data?.members.filter(({ refused }) => !refused).map(({ name }) => name) ?? [];
  return (
    <>
      {silent.length > 0 && (
        <Notice tone="warning" title="This list is incomplete.">
          These nodes did not respond: {silent.join(", ")}.
        </Notice>
      )}
      <Card
        title="Rejected clients"
        description="Failed sign-ins and denied requests since each node started. While credentials are optional, the list also has the requests that would be rejected, including this console’s."
        actions={
          <input
            type="search"
            aria-label="Filter"
            placeholder="Filter"
            value={filter}
            onChange={({ target }) => setSearch(target.value ? { filter: target.value } : {}, { replace: true })}
          />
        }
        flush
      >
        <Loaded query={query}>{({ members }) => <RejectionTable rejections={merge(members)} filter={filter} />}</Loaded>
      </Card>
    </>
  );
}
