import type { ReactNode } from "react";
import { Link } from "react-router";
import { isInProgress, useHealth } from "../../api/cluster";
import type { Schemas } from "../../api/types";
import { Badge, Card, Table, type Tone } from "../../components";
import { isBeforeSwitch, type Change } from "./change";

interface NodeRow {
  name: string;
  readiness?: Schemas["NodeReadiness"];
  /** The node's current state. It is absent once the change has ended. */
  health?: Schemas["MemberHealth"];
}

function statusOf(change: Change, { name, readiness, health }: NodeRow): [label: string, tone: Tone] {
  if (health && !health.reachable) {
    return ["Unreachable", "danger"];
  }
  if (!readiness) {
    return ["Not reported", "neutral"];
  }
  if (!readiness.ready) {
    return [change.upgrade ? "Failed" : "Not ready", "danger"];
  }
  if (change.switch_index != null && (health?.applied ?? -1) >= change.switch_index) {
    return [change.upgrade ? `Runs version ${change.upgrade.to}` : "Switched", "good"];
  }
  if (change.blockers.some((blocker) => blocker.code === "rows" && blocker.name === name)) {
    return ["Verifying", "info"];
  }
  const isRehearsing = isBeforeSwitch(change) && change.upgrade?.rehearsal?.nodes.includes(name);
  return isRehearsing ? ["Rehearsing", "info"] : ["Ready", "good"];
}

/** Shows each node's readiness, for the kinds of change that nodes prepare. */
export function Nodes({ change }: { change: Change }): ReactNode {
  const overview = useHealth().data?.overview;
  const members = isInProgress(change) && !change.isRemote ? (overview?.members ?? []) : [];
  const names = new Set([...change.readiness, ...members.filter((member) => member.voter)].map(({ name }) => name));
  if (!["application", "security"].includes(change.kind) || names.size === 0) {
    return null;
  }
  const rows = [...names].sort().map((name): NodeRow => {
    const isNamed = (node: { name: string }): boolean => node.name === name;
    return { name, readiness: change.readiness.find(isNamed), health: members.find(isNamed) };
  });
  const ready = rows.filter(({ readiness }) => readiness?.ready).length;
  return (
    <Card
      title="Nodes"
      actions={
        <span className="muted">
          {ready} of {rows.length} ready
        </span>
      }
      flush
    >
      <Table
        label="Readiness"
        rows={rows}
        rowKey={({ name }) => name}
        detail={({ readiness }) => readiness?.reason && <span className="text-danger">{readiness.reason}</span>}
        columns={[
          {
            header: "Node",
            kind: "wide",
            cell: ({ name, health }) => (
              <>
                {change.isRemote ? name : <Link to="/members">{name}</Link>}{" "}
                {health?.role === "leader" && <span className="muted">leader</span>}
              </>
            ),
          },
          {
            header: "Status",
            cell: (row) => {
              const [label, tone] = statusOf(change, row);
              return <Badge tone={tone}>{label}</Badge>;
            },
          },
        ]}
      />
    </Card>
  );
}
