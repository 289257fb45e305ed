/** The actions that start, interrupt and conclude a takeover. */

import { useState, type ReactNode } from "react";
import { useNavigate } from "react-router";
import { api } from "../../api/client";
import { HERE } from "../../api/cluster";
import { usePermission } from "../../api/permission";
import { Action, Button, Checkbox, Notice } from "../../components";
import { cli } from "../../format/shell";
import { atThisCluster, isRunning, phaseOf, type Pair, type Takeover } from "./pair";

interface TakeoverProps {
  pair: Pair;
  takeover: Takeover;
}

/** Returns why this cluster cannot revert or finalize a takeover now, if it cannot. */
export function conclusionObstacle({ lineage }: Pair): string | undefined {
  if (lineage?.enabled === false) {
    return "Below level 3, only the CLI can do this, because it has to contact both clusters.";
  }
  return ["requested", "running"].includes(lineage?.revert?.stage ?? "") ? "A revert is in progress." : undefined;
}

/** Opens the dry run of a switch or revert. */
function ReviewButton({ pair, kind }: { pair: Pair; kind: "switch" | "revert" }): ReactNode {
  const navigate = useNavigate();
  const permission = usePermission("administer");
  return (
    <Button
      variant={phaseOf(pair) === "following" ? "primary" : "default"}
      disabled={permission.isPending}
      disabledReason={permission.reason ?? (kind === "revert" ? conclusionObstacle(pair) : undefined)}
      onClick={() => void navigate(`/migration/${kind}?cluster=${pair.peer.cluster}`)}
    >
      {kind === "revert" ? "Revert…" : pair.isRetired ? "Switch back to this cluster…" : "Switch to this cluster…"}
    </Button>
  );
}

/** Finalizes a takeover. For one that is already finalized, it gives up on stopping the reverse migrations. */
export function Finalize({ pair, takeover }: TakeoverProps): ReactNode {
  const [isGone, setIsGone] = useState(false);
  const isFinalized = takeover.stage === "finalized";
  const force = isGone || isFinalized;
  return (
    <Action
      label={isFinalized ? "Stop retrying" : "Finalize"}
      title={`Finalize the takeover from cluster ${takeover.cluster}`}
      permission="operate"
      undo={{ possible: false, detail: "You can no longer revert to the other cluster." }}
      command={cli("migrate", "finalize", force && "--force", atThisCluster(pair.status))}
      disabledReason={conclusionObstacle(pair)}
      onOpenChange={() => setIsGone(false)}
      run={() => api.post("/v1/takeovers/{takeover}/finalize", { path: { takeover: takeover.id }, body: { force } })}
      success="The takeover is finalized."
    >
      <p>
        {force
          ? "This cluster does not try to stop the other cluster's reverse migrations."
          : "This cluster stops the other cluster's reverse migrations."}{" "}
        Shut down the other cluster when no client uses its addresses any longer.
      </p>
      {!isFinalized && (
        <Checkbox label="The other cluster is gone, so do not contact it" checked={isGone} onChange={setIsGone} />
      )}
    </Action>
  );
}

function AbortTakeover({ pair, takeover: { id } }: TakeoverProps): ReactNode {
  return (
    <Action
      label="Abort switch"
      variant="danger"
      title={`Abort takeover ${id}`}
      permission="operate"
      undo={{ possible: true, detail: "The migrations keep running, so you can switch again." }}
      command={cli("change", "abort", id, "--here", atThisCluster(pair.status))}
      run={() =>
        api.post("/v1/changes/{change}/{step}", { path: { change: id, step: "abort" }, headers: HERE, body: {} })
      }
      success="The switch is aborted."
    >
      <p>The other cluster continues to serve. The abort fails if that cluster has already handed over.</p>
    </Action>
  );
}

function ForceTakeover({ pair, takeover }: TakeoverProps): ReactNode {
  const [isDestroyed, setIsDestroyed] = useState(false);
  return (
    <Action
      label="Force switch"
      variant="danger"
      title={`Force takeover ${takeover.id}`}
      permission="administer"
      undo={{ possible: false, detail: "This cluster starts to serve without the other cluster's confirmation." }}
      command={cli("migrate", "switch", "--force", "--from", takeover.from.join(","), atThisCluster(pair.status))}
      invalidReason={isDestroyed ? undefined : "Confirm that the other cluster cannot start again."}
      onOpenChange={() => setIsDestroyed(false)}
      run={() => api.post("/v1/takeovers/{takeover}/force", { path: { takeover: takeover.id } })}
    >
      <Notice tone="danger" title="If the other cluster still runs anywhere, both clusters accept writes.">
        A cluster that does not respond may only be paused or cut off.
      </Notice>
      <Checkbox
        label={`Cluster ${takeover.cluster} cannot start again`}
        checked={isDestroyed}
        onChange={setIsDestroyed}
      />
    </Action>
  );
}

/** Shows the actions that this cluster can take next. */
export function CutoverActions({ pair }: { pair: Pair }): ReactNode {
  const running = pair.takeovers.find(isRunning);
  if (running) {
    return (
      <>
        {running.stage === "ready" && pair.isPeerUnreachable && <ForceTakeover pair={pair} takeover={running} />}
        <AbortTakeover pair={pair} takeover={running} />
      </>
    );
  }
  const switched = pair.takeovers.findLast(({ stage }) => stage === "switched");
  return (
    <>
      {pair.isFollowing && <ReviewButton pair={pair} kind="switch" />}
      {switched && <ReviewButton pair={pair} kind="revert" />}
      {switched && <Finalize pair={pair} takeover={switched} />}
    </>
  );
}
