/** The lag of the standbys, and whether they could take over. */

import type { ReactNode } from "react";
import { Link } from "react-router";
import type { Schemas } from "../../api/types";
import { Badge, Card, Stat, Table } from "../../components";
import { formatDuration, sentence } from "../../format";

type Status = Schemas["StandbyStatus"];
type Standby = Schemas["Standby"];

function formatLag(ms: number | null | undefined): string {
  if (ms == null) {
    return "–";
  }
  return ms < 60_000 ? `${(ms / 1000).toFixed(1)} s` : formatDuration(ms);
}

export function StandbyHeadline({ status }: { status: Status }): ReactNode {
  const ability = status.can_take_over ? "Can take over" : "Cannot take over";
  return (
    <Stat
      label="Standby lag"
      tone={status.suspended ? "danger" : status.can_take_over ? undefined : "warning"}
      detail={status.suspended ? "Service is suspended" : ability}
    >
      {formatLag(status.lag_ms)}
    </Stat>
  );
}

function Ability({ standby }: { standby: Standby }): ReactNode {
  if (!standby.reachable) {
    return <Badge tone="danger">Unreachable</Badge>;
  }
  if (standby.obstacles.length > 0) {
    return <Badge tone="warning">No</Badge>;
  }
  return standby.counted ? <Badge tone="good">Yes</Badge> : <Badge tone="info">Catching up</Badge>;
}

function Obstacles({ standby }: { standby: Standby }): ReactNode {
  if (standby.obstacles.length === 0) {
    return standby.reachable ? "None" : "–";
  }
  return standby.obstacles.map(({ kind, cause }) => (
    <div key={cause}>
      {sentence(kind)}: {cause}
    </div>
  ));
}

function describeBound({ lag_max_ms: bound, suspended }: Status): string {
  if (bound == null) {
    return "A promotion loses the writes that the standbys have not received.";
  }
  const state = suspended ? "Service is suspended, because" : "Service is suspended if";
  return `${state} a majority of the standbys lags by more than ${formatLag(bound)} (standby-lag-max-ms).`;
}

export function Standbys({ status }: { status: Status }): ReactNode {
  return (
    <Card title="Standbys" description={describeBound(status)} flush>
      <Table
        label="Standbys"
        rows={status.standbys}
        rowKey={(standby) => standby.node}
        columns={[
          { header: "Name", cell: (standby) => <Link to={`/members/${standby.node}`}>{standby.name}</Link> },
          { header: "Zone", cell: ({ zone }) => <div className="member-name">{zone}</div> },
          { header: "Lag", kind: "number", cell: (standby) => formatLag(standby.lag_ms) },
          { header: "Can take over", cell: (standby) => <Ability standby={standby} /> },
          { header: "Obstacles", cell: (standby) => <Obstacles standby={standby} /> },
        ]}
      />
    </Card>
  );
}
