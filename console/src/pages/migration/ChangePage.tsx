/** The page of one migration or takeover in this cluster's log. */

import { SearchX } from "lucide-react";
import type { ReactNode } from "react";
import { Link, useLocation, useParams } from "react-router";
import { HERE } from "../../api/cluster";
import { useApi } from "../../api/query";
import type { Schemas } from "../../api/types";
import { Card, Empty, Facts, Loaded, Message, Notice, Page, StageBadge, Table } from "../../components";
import { formatCount, formatTime } from "../../format";
import { cli } from "../../format/shell";
import type { StopState } from "./controls";
import { CopyCard, CopyState } from "./CopyCard";
import { PairView } from "./Overview";
import { atThisCluster, useIncoming, type Local, type Takeover } from "./pair";

const PARENTS: [string, string][] = [["Migration", "/migration"]];

function Events({ id }: { id: number }): ReactNode {
  return (
    <Card title="Events" flush>
      <Loaded query={useApi("/v1/changes/all", { headers: HERE })}>
        {({ changes }) => {
          const change = changes.find((candidate) => candidate.id === id);
          return (
            <>
              {change?.blockers.map(({ what }, position) => (
                <div key={position} className="copy-summary">
                  <Notice tone="warning" title="Waiting">
                    <Message text={what} />
                  </Notice>
                </div>
              ))}
              <Table
                label="Events"
                rows={change?.history ?? []}
                rowKey={(_event, position) => position}
                columns={[
                  { header: "Time", kind: "nowrap", cell: (event) => formatTime(event.time_ms) },
                  { header: "Entry", kind: "number", cell: (event) => formatCount(event.index) },
                  { header: "Event", cell: (event) => <Message text={event.what} /> },
                ]}
              />
            </>
          );
        }}
      </Loaded>
    </Card>
  );
}

function MigrationView({ local, record }: { local: Local; record: Schemas["MigrationRecord"] }): ReactNode {
  const [copy] = useIncoming([record]);
  const stop = useLocation().state as StopState | null;
  if (copy === undefined) {
    return null;
  }
  const { details } = copy;
  const from = details.kafka?.brokers ?? details.from;
  const unnamed = details.engine === "topics" ? "A Kafka cluster" : "Uploaded rows";
  const programs = details.tables.filter(({ program }) => program != null);
  const moves = details.mapping?.moves?.filter(({ from, to }) => from !== to) ?? [];
  return (
    <>
      {stop?.withdrawalError !== undefined && (
        <Notice tone="warning" title="The migration is aborted, but the source cluster was not notified." alert>
          It may still record changes and expect a takeover. Notify it when it is reachable.{" "}
          <Message text={stop.withdrawalError} />
        </Notice>
      )}
      <CopyCard copy={copy} at={atThisCluster(local.status)} />
      <Card title="Options">
        <Facts
          items={[
            ["Source", from.length === 0 ? unnamed : <code>{from.join(", ")}</code>],
            ["Follows changes", details.follow ? "Yes" : "No"],
            ["Overwrites local rows", details.options && (details.options.overwrite ? "Yes" : "No")],
            ["Concurrent tables", details.options?.concurrency],
            ["Resynchronizations", details.options && formatCount(details.resynchronizations ?? 0)],
            ["Moves", moves.length > 0 && moves.map(({ from, to }) => `${from} → ${to}`).join(", ")],
            ...programs.map(({ from, program }): [string, ReactNode] => [
              `Transform of ${from}`,
              <code>{program}</code>,
            ]),
          ]}
        />
      </Card>
    </>
  );
}

function TakeoverView({ takeover }: { takeover: Takeover }): ReactNode {
  const excluded = takeover.left_behind ?? [];
  return (
    <Card title={`Takeover ${takeover.id}`}>
      <Facts
        items={[
          ["Source cluster", <code>{takeover.cluster}</code>],
          ["Source addresses", <code>{takeover.from.join(", ")}</code>],
          ["Switch index", formatCount(takeover.switch_index)],
          ["Left behind", excluded.length === 0 ? "Nothing" : <code>{excluded.join(", ")}</code>],
        ]}
      />
    </Card>
  );
}

export function ChangePage({ local }: { local: Local }): ReactNode {
  const { id } = useParams();
  const migration = local.migrations.find((record) => String(record.id) === id);
  const takeover = local.takeovers.find((record) => String(record.id) === id);
  const record = migration ?? takeover;
  if (record === undefined) {
    return (
      <Page title="Unknown migration" parents={PARENTS}>
        <Card>
          <Empty icon={SearchX} title="This cluster has no migration or takeover with this id">
            <p>Each cluster numbers its own changes, so the id may belong to the other cluster.</p>
            <Link to="/migration">Show both clusters</Link>
          </Empty>
        </Card>
      </Page>
    );
  }
  const at = atThisCluster(local.status);
  const peer = local.peers.find(({ cluster }) => cluster === record.cluster);
  const content = (
    <>
      {migration && <MigrationView key={migration.id} local={local} record={migration} />}
      {takeover && <TakeoverView takeover={takeover} />}
      <Events id={record.id} />
    </>
  );
  return (
    <Page
      title={`${migration ? "Migration" : "Takeover"} ${record.id}`}
      parents={PARENTS}
      badges={migration ? <CopyState record={migration} /> : <StageBadge stage={record.stage} />}
      command={migration ? cli("migrate", "show", record.id, at) : cli("change", "show", record.id, "--here", at)}
    >
      {peer ? (
        <PairView key={peer.cluster} local={local} peer={peer}>
          {content}
        </PairView>
      ) : (
        content
      )}
    </Page>
  );
}
