import { Check } from "lucide-react";
import type { ReactNode } from "react";
import { Link } from "react-router";
import { useHealth } from "../../api/cluster";
import { Card, Cli, Message, Notice } from "../../components";
import { formatCount } from "../../format";
import { cli } from "../../format/shell";
import { CutoverActions, Finalize } from "./cutover";
import { at, atThisCluster, isRunning, phaseOf, type Pair, type Phase } from "./pair";

const STEPS = ["Copy", "Verify", "Switch", "Finalize"];
const CURRENT_STEP = { idle: -1, copying: 0, verifying: 1, following: 2, switching: 2, switched: 3, finalized: 4 };

/** The health findings that the cards of the migrations and the notices below do not already report. */
const FINDINGS = [
  "split_brain",
  "ownership_unresolved",
  "cutover_incomplete",
  "revert_unavailable",
  "migration_target_silent",
  "migration_lagging",
];

function describe(pair: Pair, phase: Phase): [title: string, detail: string] {
  const isTarget = pair.copies.some(({ isIncoming }) => isIncoming);
  const target = isTarget ? "this cluster" : "the other cluster";
  switch (phase) {
    case "idle":
      return pair.isPeerUnreachable
        ? ["The other cluster is unreachable", "No migration from it is running in this cluster."]
        : ["No migration is running between these clusters", "Start one to copy data again."];
    case "copying":
      return [`Copying data to ${target}`, "The source keeps serving its clients."];
    case "verifying":
      return [`Verifying the copy in ${target}`, "A switch requires the digests of both clusters to match."];
    case "following":
      return [`The copy in ${target} follows the source`, "A dry run lists what a switch would leave behind."];
    case "switching": {
      const running = [...pair.takeovers, ...pair.remoteTakeovers].find(isRunning);
      const isRevert = [...pair.takeovers, ...pair.remoteTakeovers].some(({ stage }) => stage === "switched");
      return [
        isRevert ? "The clusters are switching back" : "A switch is in progress",
        running?.last ?? "It is not yet decided which cluster serves.",
      ];
    }
    case "switched": {
      const index = pair.takeovers.findLast(({ stage }) => stage === "switched")?.switch_index;
      return index == null
        ? ["The other cluster has taken over", "Revert or finalize the takeover in that cluster."]
        : [`This cluster has taken over at entry ${formatCount(index)}`, "You can revert until you finalize."];
    }
    case "finalized":
      return pair.isRetired
        ? ["The takeover is finalized", "Shut down this cluster when no client uses its addresses."]
        : ["The takeover is finalized", "Shut down the other cluster when no client uses its addresses."];
  }
}

function RevertNotice({ pair }: { pair: Pair }): ReactNode {
  const own = pair.lineage?.revert?.cluster === pair.peer.cluster ? pair.lineage.revert : undefined;
  const [revert, takeovers] = pair.isRetired ? [pair.remote.data?.revert, pair.remoteTakeovers] : [own, pair.takeovers];
  // The record of a revert remains after later switches, which it does not describe.
  if (!revert || !takeovers.some(({ id, stage }) => id === revert.change && stage === "switched")) {
    return null;
  }
  switch (revert.stage) {
    case "requested":
    case "running":
      return (
        <Notice tone="info" title="A revert is in progress.">
          {revert.stage === "requested"
            ? `Cluster ${revert.cluster} is being asked to take over again.`
            : `Cluster ${revert.cluster} is taking over again.`}
        </Notice>
      );
    case "failed":
      return (
        <Notice tone="danger" title="The last revert failed. Nothing was lost.">
          <Message text={revert.message} />
        </Notice>
      );
    case "unsupported":
      return (
        <Notice tone="warning" title={`Cluster ${revert.cluster} does not accept a revert from its successor's nodes.`}>
          Run <code>seachange migrate revert</code>, which contacts both clusters.
        </Notice>
      );
    default:
      return null;
  }
}

function Problems({ pair }: { pair: Pair }): ReactNode {
  const findings = useHealth().data?.findings.filter(({ code }) => FINDINGS.includes(code)) ?? [];
  const last = pair.takeovers.at(-1);
  const related = pair.lineage?.related.find(({ cluster }) => cluster === pair.peer.cluster);
  const finalized = pair.takeovers.findLast(({ stage }) => stage === "finalized");
  return (
    <>
      {findings.map(({ severity, cause, remedy }, position) => (
        <Notice key={position} tone={severity === "critical" ? "danger" : severity} title={<Message text={cause} />}>
          <Message text={remedy} />
        </Notice>
      ))}
      <RevertNotice pair={pair} />
      {last?.stage === "aborted" && pair.isFollowing && (
        <Notice tone="warning" title="The last switch was aborted. Nothing was lost.">
          <Message text={last.last} /> <Link to={`/migration/${last.id}`}>Takeover {last.id}</Link>
        </Notice>
      )}
      {related?.cleanup_pending && finalized && (
        <Notice tone={related.cleanup_error ? "warning" : "info"} title="The reverse migrations are not stopped yet.">
          <div className="row row-spread">
            <span>
              <Message text={related.cleanup_error ?? "This cluster is contacting the other one."} />
            </span>
            {related.cleanup_error && <Finalize pair={pair} takeover={finalized} />}
          </div>
        </Notice>
      )}
      {pair.isRetired && pair.isPeerUnreachable && (
        <Notice tone="danger" title="This node cannot query the cluster that took over.">
          <div className="stack">
            <p>
              If that cluster is permanently lost, make sure that it cannot start again, and then reopen this one.
              Writes that were not replicated back are lost.
            </p>
            <Cli command={cli("migrate", "reopen", "--destroyed", pair.peer.cluster, atThisCluster(pair.status))} />
          </div>
        </Notice>
      )}
    </>
  );
}

/** Shows the commands for the steps that only the other cluster can take. */
function RemoteCommands({ pair, phase }: { pair: Pair; phase: Phase }): ReactNode {
  const there = at(pair.peer.addresses);
  if (phase === "switched" && pair.isRetired && !pair.isPeerUnreachable) {
    return (
      <div className="columns">
        <Cli command={cli("migrate", "revert", there)} />
        <Cli command={cli("migrate", "finalize", there)} />
      </div>
    );
  }
  if (phase === "following" && !pair.isFollowing) {
    const from = pair.status.members.map((member) => member.http_address).join(",");
    return (
      <>
        <p>The cluster that takes over starts the switch. Open its console, or run:</p>
        <Cli command={cli("migrate", "switch", "--from", from, there, "--dry-run")} />
      </>
    );
  }
  return null;
}

/** Shows how far the migration has come, what needs attention, and the next actions. */
export function Situation({ pair }: { pair: Pair }): ReactNode {
  const phase = phaseOf(pair);
  const [title, detail] = describe(pair, phase);
  const current = CURRENT_STEP[phase];
  return (
    <Card title={title} description={<Message text={detail} />} actions={<CutoverActions pair={pair} />}>
      <ol className="cutover-steps" aria-label="Steps">
        {STEPS.map((step, position) => (
          <li
            key={step}
            className={position < current ? "cutover-done" : undefined}
            aria-current={position === current ? "step" : undefined}
          >
            <span aria-hidden>{position < current ? <Check size={13} strokeWidth={3} /> : position + 1}</span>
            {step}
            {position < current && <i className="visually-hidden">: done</i>}
          </li>
        ))}
      </ol>
      <Problems pair={pair} />
      <RemoteCommands pair={pair} phase={phase} />
    </Card>
  );
}
