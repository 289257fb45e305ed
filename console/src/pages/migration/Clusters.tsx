import { ArrowLeft, ArrowLeftRight, ArrowRight, Minus } from "lucide-react";
import type { ReactNode } from "react";
import { useHealth } from "../../api/cluster";
import { useApi } from "../../api/query";
import type { Schemas } from "../../api/types";
import { Badge, Card, Facts, Message, type Tone } from "../../components";
import { formatDuration } from "../../format";
import { conditionOf } from "../../shell/condition";
import { describeTolerance } from "../members/Tolerance";
import type { Copy, Pair } from "./pair";

const HEALTH_POLL_MS = 5000;

interface Side {
  title: string;
  cluster: string;
  addresses: string[];
  level?: number | null;
  members: Schemas["Member"][];
  servedBy?: Schemas["ServedBy"] | null;
  /** The migrations into this side. */
  copies: Copy[];
  health?: Schemas["PeerClusterHealth"];
  isUnreachable?: boolean;
  error?: string | null;
}

function dutyOf({ servedBy, copies, isUnreachable }: Side): [Tone, string, string] {
  if (isUnreachable) {
    return ["danger", "Unreachable", "This node cannot query it."];
  }
  switch (servedBy) {
    case "another":
      return ["neutral", "Forwarding", "It forwards clients to its successor."];
    case "undecided":
      return ["warning", "Undecided", "It holds requests until the switch is decided."];
    case "itself":
      return copies.some(({ details }) => details.whole)
        ? ["info", "Standby", "Copied applications accept no commands."]
        : ["good", "Serving", "It accepts reads and writes."];
    default:
      return ["neutral", "Unknown", "It has not confirmed whether it serves."];
  }
}

function Health({ health }: { health: Schemas["PeerClusterHealth"] }): ReactNode {
  const problems = health.findings.filter(({ severity }) => severity !== "info");
  const [tone, condition] = conditionOf(health);
  return (
    <span className="row">
      <span className={`text-${tone}`}>
        <span className="dot" />
        {condition}
      </span>
      <span className="muted">{describeTolerance(health.may_fail)}</span>
      {[...new Set(problems.map(({ code }) => code))].map((code) => (
        <code key={code}>{code}</code>
      ))}
    </span>
  );
}

function ClusterCard({ side }: { side: Side }): ReactNode {
  const [tone, duty, explanation] = dutyOf(side);
  const releases = [...new Set(side.members.map(({ binary }) => binary))].sort().join(", ");
  const members = side.members.map(({ node, name, leader, voter }) => {
    const isDown = side.health?.unreachable.includes(name);
    const remark = isDown ? "unreachable" : leader ? "leader" : !voter && "learner";
    return (
      <span key={node} className={isDown ? "cluster-member text-danger" : "cluster-member"}>
        {name}
        {remark && <span className="muted"> {remark}</span>}
      </span>
    );
  });
  return (
    <div className={duty === "Serving" ? "cluster-side cluster-serving" : "cluster-side"}>
      <Card title={side.title} description={explanation} actions={<Badge tone={tone}>{duty}</Badge>}>
        <Facts
          items={[
            ["Id", <code>{side.cluster}</code>],
            ["Addresses", <code>{side.addresses.join(", ")}</code>],
            ["Release", releases !== "" && `${releases} at level ${side.level}`],
            ["Members", members.length > 0 && <span className="cluster-members">{members}</span>],
            ["Health", members.length > 0 && (side.health ? <Health health={side.health} /> : "–")],
            ["Error", side.error && <Message text={side.error} />],
          ]}
        />
      </Card>
    </div>
  );
}

function Flow({ copies, isComplete }: { copies: Copy[]; isComplete: boolean }): ReactNode {
  const [hasIncoming, hasOutgoing] = [true, false].map((side) => copies.some(({ isIncoming }) => isIncoming === side));
  const Icon = hasIncoming ? (hasOutgoing ? ArrowLeftRight : ArrowLeft) : hasOutgoing ? ArrowRight : Minus;
  const lags = copies.flatMap(({ progress }) => progress?.lag_ms ?? []);
  const isReverse = copies.every(({ details }) => details.reverse_since != null);
  return (
    <div className={copies.length > 0 ? "cluster-flow text-info" : "cluster-flow muted"}>
      <Icon size={26} aria-hidden />
      <strong>
        {copies.length === 0 ? (isComplete ? "No copy" : "Unknown") : isReverse ? "Reverse copy" : "Copy"}
      </strong>
      {hasIncoming && <span className="visually-hidden">into this cluster</span>}
      {hasOutgoing && <span className="visually-hidden">into the other cluster</span>}
      {lags.length > 0 && <span className="muted">Lag {formatDuration(Math.max(...lags))}</span>}
    </div>
  );
}

/** Shows both clusters side by side, with the direction in which data is copied. */
export function Clusters({ pair }: { pair: Pair }): ReactNode {
  const { status, peer, remote, copies } = pair;
  const state = remote.isSuccess ? remote.data : undefined;
  const health = useHealth();
  const report = health.isSuccess ? health.data : undefined;
  const remoteHealth = useApi(
    "/v1/handover/peers/{cluster}/health",
    { path: { cluster: peer.cluster } },
    { pollMs: HEALTH_POLL_MS, enabled: Boolean(state?.members.length) },
  );
  return (
    <div className="clusters">
      <ClusterCard
        side={{
          title: "This cluster",
          cluster: status.cluster,
          addresses: status.members.map((member) => member.http_address),
          level: status.level,
          members: status.members,
          servedBy: pair.handover?.served_by,
          copies: copies.filter(({ isIncoming }) => isIncoming),
          health: report && {
            ...report,
            may_fail: report.overview.may_fail,
            unreachable: report.overview.members.filter(({ reachable }) => !reachable).map(({ name }) => name),
          },
        }}
      />
      <Flow isComplete={Boolean(state?.members.length) && !state?.error} copies={copies} />
      <ClusterCard
        side={{
          title: "Other cluster",
          ...peer,
          level: state?.level,
          members: state?.members ?? [],
          servedBy: state?.served_by,
          copies: copies.filter(({ isIncoming }) => !isIncoming),
          health: remoteHealth.isSuccess ? remoteHealth.data : undefined,
          isUnreachable: pair.isPeerUnreachable,
          error: state?.error ?? remote.error?.message,
        }}
      />
    </div>
  );
}
