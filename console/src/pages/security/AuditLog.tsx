import { useQuery } from "@tanstack/react-query";
import { ScrollText, Search } from "lucide-react";
import type { FormEvent, ReactNode } from "react";
import { useSearchParams } from "react-router";
import { useConsistency } from "../../api/cluster";
import { Badge, Button, Card, Empty, Field, Loaded, Notice, Table } from "../../components";
import { formatCount, formatTime, plural } from "../../format";
import { isFiltered, readAuditPage, type AuditFilter, type AuditPosition, type AuditRecord } from "./auditRecords";

function offsetOf(text: string | null): number | undefined {
  return text !== null && /^\d{1,15}$/.test(text) ? Number(text) : undefined;
}

function FilterForm({ filter, onApply }: { filter: AuditFilter; onApply: (filter: AuditFilter) => void }): ReactNode {
  const submit = (event: FormEvent<HTMLFormElement>): void => {
    event.preventDefault();
    onApply(Object.fromEntries(new FormData(event.currentTarget)) as unknown as AuditFilter);
  };
  // Each field's key makes it show the URL's filter after navigation.
  return (
    <form role="search" className="security-filters" onSubmit={submit}>
      <Field label="Contains">
        <input
          key={filter.text}
          name="text"
          defaultValue={filter.text}
          placeholder="Request, address, token id or error code"
        />
      </Field>
      <Field label="Principal">
        <input key={filter.principal} name="principal" defaultValue={filter.principal} spellCheck={false} />
      </Field>
      <Field label="Outcome">
        <select key={filter.outcome} name="outcome" defaultValue={filter.outcome}>
          <option value="">Any</option>
          <option value="done">Done</option>
          <option value="rejected">Rejected</option>
        </select>
      </Field>
      <Button type="submit" icon={Search}>
        Search
      </Button>
      <Button
        variant="quiet"
        disabled={!isFiltered(filter)}
        onClick={() => onApply({ text: "", principal: "", outcome: "" })}
      >
        Clear
      </Button>
    </form>
  );
}

function TwoLines({ first, second }: { first: ReactNode; second: ReactNode }): ReactNode {
  return (
    <>
      <div>{first}</div>
      <div className="security-detail">{second}</div>
    </>
  );
}

function RecordTable({ records, empty }: { records: AuditRecord[]; empty: ReactNode }): ReactNode {
  const outcome = ({ outcome, code }: AuditRecord): ReactNode =>
    outcome === "done" ? (
      <Badge tone="good">Done</Badge>
    ) : (
      <TwoLines first={<Badge tone="danger">Rejected</Badge>} second={code} />
    );
  return (
    <Table
      label="Audit log"
      rows={records}
      rowKey={(record) => record.offset}
      empty={empty}
      columns={[
        {
          header: "Time",
          kind: "nowrap",
          cell: ({ timeMs, index }) => <TwoLines first={formatTime(timeMs)} second={`Index ${formatCount(index)}`} />,
        },
        {
          header: "Principal",
          cell: ({ by, token }) => (
            <TwoLines first={by} second={token && <span className="nowrap">Token {token}</span>} />
          ),
        },
        {
          header: "Request",
          cell: ({ action, detail }) => <TwoLines first={<strong>{action}</strong>} second={detail} />,
        },
        { header: "Permission", cell: ({ right }) => <code>{right}</code> },
        { header: "From", kind: "nowrap", cell: ({ from }) => <code>{from}</code> },
        { header: "Outcome", kind: "nowrap", cell: outcome },
      ]}
    />
  );
}

export function AuditLog(): ReactNode {
  const [search, setSearch] = useSearchParams();
  const text = (name: string): string => search.get(name) ?? "";
  const filter = { text: text("text"), principal: text("principal"), outcome: text("outcome") };
  const position = { before: offsetOf(search.get("before")), from: offsetOf(search.get("from")) };
  const go = (next: AuditPosition | AuditFilter | undefined): void => {
    const entries = Object.entries({ ...filter, ...next }).map(([name, value]) => [name, String(value)]);
    setSearch(new URLSearchParams(entries.filter(([, value]) => value !== "")));
  };

  const consistency = useConsistency();
  const isNewest = (position.before ?? position.from) === undefined;
  const query = useQuery({
    queryKey: ["security", "audit", position, filter, consistency],
    queryFn: ({ signal }) => readAuditPage(position, filter, consistency, signal),
    refetchInterval: isNewest && !isFiltered(filter) ? 3000 : 15_000,
  });
  const page = query.data;
  const empty = isFiltered(filter) ? (
    <Empty icon={Search} title="No records match">
      {page?.older && "Select Older to continue the search."}
    </Empty>
  ) : (
    <Empty icon={ScrollText} title="There are no records" />
  );
  return (
    <>
      {consistency === "stale" && (
        <Notice tone="warning">
          The cluster has no leader, so this is the node’s own copy, which may be out of date.
        </Notice>
      )}
      <Card
        title="Audit log"
        description="Administrative requests, newest first. Application commands and reads are not recorded."
        flush
      >
        <FilterForm filter={filter} onApply={go} />
        <div className="security-toolbar row row-spread">
          <span className="muted">
            {page && plural(page.records.length, "record")}
            {page && isFiltered(filter) && ` of ${formatCount(page.searched)} searched`}
          </span>
          <nav className="row" aria-label="Pages">
            <Button small disabled={isNewest} onClick={() => go(undefined)}>
              Newest
            </Button>
            <Button small disabled={!page?.newer} onClick={() => go(page?.newer)}>
              Newer
            </Button>
            <Button small disabled={!page?.older} onClick={() => go(page?.older)}>
              Older
            </Button>
          </nav>
        </div>
        <Loaded query={query}>{({ records }) => <RecordTable records={records} empty={empty} />}</Loaded>
      </Card>
    </>
  );
}
