import { useQuery } from "@tanstack/react-query";
import { useState, type ReactNode } from "react";
import { useNavigate } from "react-router";
import { api } from "../../api/client";
import { usePermission } from "../../api/permission";
import type { Schemas } from "../../api/types";
import { Action, Button, Card, Empty, Facts, Field, Loaded, Notice, Page } from "../../components";
import { Permitted } from "../../components/Permitted";
import { plural } from "../../format";
import { cli } from "../../format/shell";
import { conclusionObstacle } from "./cutover";
import { Losses, OtherFindings } from "./Findings";
import { atThisCluster, usePair, type Local } from "./pair";

const DRY_RUN_POLL_MS = 4000;
const HOLD_SECONDS = [1, 2, 3, 4, 5, 6, 7, 8];
const HOLD_SECONDS_DEFAULT = 5;

function Verdict({ dryRun, kind }: { dryRun: Schemas["TakeoverDryRun"]; kind: string }): ReactNode {
  const count = (wanted: string): number => dryRun.findings.filter(({ status }) => status === wanted).length;
  const todo = [
    count("blocked") > 0 && `Resolve ${plural(count("blocked"), "blocking finding")}.`,
    count("loss") > 0 && `Migrate the remaining data, or accept ${plural(count("loss"), "loss", "losses")}.`,
    count("waiting") > 0 && "It would first wait for the verification, while the source keeps serving.",
    !dryRun.can_revert && "You cannot switch back afterwards.",
    dryRun.can_revert && dryRun.ready && "You can switch back afterwards.",
  ];
  return (
    <Notice
      tone={dryRun.ready ? (dryRun.can_revert ? "good" : "warning") : "danger"}
      title={`The ${kind} would be ${dryRun.ready ? "accepted" : "refused"}.`}
    >
      {todo.filter(Boolean).join(" ")}
    </Notice>
  );
}

function ExcludeByName({ onAdd }: { onAdd: (name: string) => void }): ReactNode {
  const [name, setName] = useState("");
  return (
    <details>
      <summary>Exclude something else</summary>
      <form
        className="row row-fields review-exclude"
        onSubmit={(event) => {
          event.preventDefault();
          onAdd(name.trim());
          setName("");
        }}
      >
        <Field label="Application, APP.TABLE, APP.STREAM or topic">
          <input value={name} spellCheck={false} onChange={(event) => setName(event.target.value)} />
        </Field>
        <Button type="submit" disabled={name.trim() === ""}>
          Exclude
        </Button>
      </form>
    </details>
  );
}

interface ReviewProps {
  local: Local;
  peer: Schemas["PeerCluster"];
  kind: "switch" | "revert";
}

/** The dry run of a switch to this cluster, or of a revert to the other one, and the button that starts it. */
export function Review({ local, peer, kind }: ReviewProps): ReactNode {
  const pair = usePair(local, peer);
  const navigate = useNavigate();
  const permission = usePermission("administer");
  // The accepted losses are not in the URL, so that a link cannot accept one for the user.
  const [accepted, setAccepted] = useState<string[]>([]);
  const [holdSeconds, setHoldSeconds] = useState(HOLD_SECONDS_DEFAULT);
  const switched = pair.takeovers.findLast(({ stage }) => stage === "switched");
  const isRevert = kind === "revert";
  const isPossible = isRevert ? switched !== undefined : pair.isFollowing;
  const path = { takeover: switched?.id ?? 0 };
  const from = peer.addresses;
  const body = { leave_behind: accepted, hold_ms: holdSeconds * 1000 };
  const dryRun = useQuery({
    queryKey: ["takeover dry run", kind, peer.cluster, accepted],
    queryFn: ({ signal }) =>
      isRevert
        ? api.post("/v1/takeovers/{takeover}/revert/dry-run", { path, body: { leave_behind: accepted }, signal })
        : api.post("/v1/takeovers/dry-run", { body: { from, leave_behind: accepted }, signal }),
    enabled: permission.allowed && isPossible,
    refetchInterval: DRY_RUN_POLL_MS,
    placeholderData: (previous) => previous,
    gcTime: 0,
  });

  let obstacle = isRevert ? conclusionObstacle(pair) : undefined;
  if (!dryRun.isSuccess || dryRun.isPlaceholderData) {
    obstacle ??= "The dry run has not succeeded yet.";
  } else if (dryRun.data.cluster !== (isRevert ? local.status.cluster : peer.cluster)) {
    obstacle ??= "A different cluster responded at the recorded addresses.";
  } else if (!dryRun.data.ready) {
    obstacle ??= "Resolve the blocking findings, and accept each loss.";
  }
  const words = [
    ["migrate", kind, ...(isRevert ? [] : ["--from", from.join(",")])],
    accepted.map((name) => `--exclude=${name}`),
    holdSeconds === HOLD_SECONDS_DEFAULT ? [] : ["--hold", holdSeconds],
    atThisCluster(local.status),
  ].flat();
  const [source, target] = isRevert ? [local.status.cluster, peer.cluster] : [peer.cluster, local.status.cluster];
  const overview = `/migration?cluster=${peer.cluster}`;
  const label = isRevert ? "Revert" : "Switch";

  const action = (
    <Action
      label={label}
      variant="primary"
      title={`${label} to cluster ${target}`}
      permission="administer"
      undo={
        dryRun.data?.can_revert
          ? { possible: true, detail: "Writes are replicated back, so you can switch back until you finalize." }
          : { possible: false, detail: "Not all writes can be replicated back. The findings give the reason." }
      }
      command={cli(words)}
      disabledReason={obstacle}
      run={() =>
        isRevert
          ? api.post("/v1/takeovers/{takeover}/revert", { path, body })
          : api.post("/v1/takeovers", { body: { ...body, from } })
      }
      onDone={() => void navigate(overview)}
    >
      <Facts
        items={[
          ["Hands over", <code>{source}</code>],
          ["Takes over", <code>{target}</code>],
          ["Stays behind", accepted.length === 0 ? "Nothing" : <code>{accepted.join(", ")}</code>],
        ]}
      />
      <Field
        label="Maximum pause"
        hint={`The serving cluster holds requests during the ${kind}. After this time, it resumes, and nothing changes.`}
      >
        <select value={holdSeconds} onChange={(event) => setHoldSeconds(Number(event.target.value))}>
          {HOLD_SECONDS.map((seconds) => (
            <option key={seconds} value={seconds}>
              {plural(seconds, "second")}
            </option>
          ))}
        </select>
      </Field>
    </Action>
  );

  let content: ReactNode;
  if (!isPossible) {
    content = (
      <Card>
        <Empty title={isRevert ? "There is no takeover to revert" : "No migration follows the other cluster"}>
          {isRevert
            ? "Only the cluster that has taken over can revert, and only until the takeover is finalized."
            : "A switch starts in the cluster that receives the data, and requires a migration with --follow."}
        </Empty>
      </Card>
    );
  } else {
    content = (
      <Permitted permission="administer" purpose="run the dry run">
        <Loaded query={dryRun}>
          {(result) => (
            <>
              <Verdict dryRun={result} kind={kind} />
              <Losses findings={result.findings} accepted={accepted} onChange={setAccepted}>
                <ExcludeByName onAdd={(name) => setAccepted([...new Set([...accepted, name])])} />
              </Losses>
              <OtherFindings findings={result.findings} />
            </>
          )}
        </Loaded>
      </Permitted>
    );
  }
  return (
    <Page
      title={isRevert ? "Revert to the other cluster" : "Switch to this cluster"}
      parents={[["Migration", overview]]}
      description={`Review the dry run below, and then start the ${kind}. It moves the clients from cluster ${source} to cluster ${target}.`}
      actions={isPossible && action}
      command={cli(words, "--dry-run")}
    >
      {content}
    </Page>
  );
}
