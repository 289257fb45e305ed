import { Circle, CircleCheck, LoaderCircle } from "lucide-react";
import { useState, type ReactNode } from "react";
import { Link, useSearchParams } from "react-router";
import type { Schemas } from "../../api/types";
import { Card, Cli, Field, Notice, Page } from "../../components";
import { cli } from "../../format/shell";
import { describeCatchUp } from "./cells";
import { QuorumNotice } from "./QuorumNotice";
import { isUp, mayFail, useRoster, type Member } from "./roster";
import { Tolerance, type Step } from "./Tolerance";

type Form = Partial<Record<"name" | "zone" | "http" | "peer" | "role" | "after", string>>;

const NAME_PATTERN = /^[a-z][a-z0-9_-]{0,63}$/;
const NAME_RULE = "Use 1 to 64 characters from a-z, 0-9, - and _, starting with a letter.";

/** Predicts the fault tolerance. A dry run cannot, because it requires a node that has already joined. */
function predict(voters: Member[], name: string, isLearner: boolean): Step[] {
  const old = voters.map((voter) => voter.name);
  const before = mayFail(voters.length, voters.filter(isUp));
  const remaining = voters.filter((voter) => voter.name !== name);
  const names = isLearner ? old : [...remaining.map((voter) => voter.name), name];
  const after = isLearner ? before : mayFail(names.length, remaining.filter(isUp), 1);
  const during = before === null || after === null ? null : Math.min(before, after);
  return [
    { when: "before", voters: [old], may_fail: before },
    { when: "during", voters: isLearner ? [old] : [old, names], may_fail: during },
    { when: "after", voters: [names], may_fail: after },
  ];
}

function JoinProgress({ member, isLearner }: { member?: Member; isLearner: boolean }): ReactNode {
  const isReady = member?.health?.reachable === true && member.health.not_ready == null;
  const stages: [label: string, isDone: boolean, detail: ReactNode][] = [
    [
      "Joined",
      member !== undefined,
      member ? (
        <Link to={`/members/${member.node}`}>
          Node {member.node} at {member.http_address}
        </Link>
      ) : (
        "Waiting for the node to start"
      ),
    ],
    ["Caught up", Boolean(member?.voter) || isReady, member && !member.voter && !isReady && describeCatchUp(member)],
    isLearner
      ? ["Ready as a learner", isReady, "It can now be promoted, or replace a voter."]
      : ["Became a voter", Boolean(member?.voter), "The leader promotes the node automatically."],
  ];
  const current = stages.findIndex(([, isDone]) => !isDone);
  return (
    <ol className="join-progress" aria-label="Progress" aria-live="polite">
      {stages.map(([label, isDone, detail], position) => {
        const Icon = isDone ? CircleCheck : position === current ? LoaderCircle : Circle;
        return (
          <li key={label} aria-current={position === current ? "step" : undefined}>
            <Icon size={18} className={isDone ? "text-good" : "muted"} aria-hidden />
            <div>
              <strong>{label}</strong>
              <span className="visually-hidden">{isDone ? ": done" : ": pending"}</span>
              <div className="muted">{detail}</div>
            </div>
          </li>
        );
      })}
    </ol>
  );
}

export function AddMember({ status }: { status: Schemas["StatusDetails"] }): ReactNode {
  const roster = useRoster(status);
  const [parameters, setParameters] = useSearchParams();
  // The fields have their own state, because the router updates the URL asynchronously, which would move the caret.
  const [form, setForm] = useState<Form>(() => Object.fromEntries(parameters));
  // Ids increase, so this distinguishes the new node from an earlier one with the same name.
  const after = form.after ?? String(Math.max(...roster.members.map(({ node }) => node)));
  const bind = (field: keyof Form): { value: string; onChange: (event: { target: { value: string } }) => void } => ({
    value: form[field] ?? "",
    onChange: ({ target }) => {
      const changed = { ...form, after, [field]: target.value };
      setForm(changed);
      setParameters(changed, { replace: true });
    },
  });

  const { zone, http, peer } = form;
  const name = NAME_PATTERN.exec(form.name ?? "")?.[0] ?? "";
  const isLearner = form.role === "learner";
  const named = roster.members.filter((member) => member.name === name);
  const joined = named.find(({ node }) => node > Number(after));
  const existing = named.find((member) => member !== joined);
  const seed = roster.members.find(({ leader }) => leader) ?? roster.members[0];
  const steps = predict(
    roster.voters.filter((voter) => voter !== joined),
    name || "new",
    isLearner,
  );
  const voterCount = steps.at(-1)?.voters[0]?.length ?? 1;
  return (
    <Page
      title="Add member"
      parents={[["Members", "/members"]]}
      description="A node joins when you start it. It copies the data as a learner, so the cluster keeps serving."
      command={isLearner || name === "" ? undefined : cli("members", "add", name)}
    >
      <QuorumNotice roster={roster} />
      <div className="columns">
        <Card title="1. Describe the node">
          <Field label="Name" error={form.name && name === "" ? NAME_RULE : undefined}>
            <input {...bind("name")} spellCheck={false} />
          </Field>
          {existing && (
            <Notice tone="warning" title={`Node ${existing.node} already has this name.`}>
              Use the name only if that node is lost. The new node then replaces it.
            </Notice>
          )}
          <Field label="Role">
            <select {...bind("role")}>
              <option value="">Voter</option>
              <option value="learner">Learner (a read replica, spare or replacement)</option>
            </select>
          </Field>
          <Field label="Zone" hint="Optional. The failure domain, such as a data center.">
            <input {...bind("zone")} spellCheck={false} />
          </Field>
          <div className="member-addresses">
            <Field label="HTTP address">
              <input {...bind("http")} placeholder="127.0.0.1:7070" spellCheck={false} />
            </Field>
            <Field label="Peer address">
              <input {...bind("peer")} placeholder="127.0.0.1:7071" spellCheck={false} />
            </Field>
          </div>
        </Card>
        <div className="stack member-steps">
          <Card title="2. Start it in an empty directory">
            <Cli
              command={cli(
                "serve",
                `--name=${name || "NAME"}`,
                Boolean(zone) && `--zone=${zone}`,
                Boolean(http) && `--http=${http}`,
                Boolean(peer) && `--peer=${peer}`,
                isLearner && "--learner",
                `--join=${seed?.peer_address}`,
              )}
            />
            <p className="muted">
              On an address other than loopback, add the TLS flags that the other members use, or{" "}
              <code>--insecure-network</code>. To undo the addition, remove the member.
            </p>
          </Card>
          <Card title="3. Watch it join">
            <JoinProgress member={joined} isLearner={isLearner} />
          </Card>
        </div>
      </div>
      <Card title="Fault tolerance" description="Predicted from the voters that are reachable now.">
        <Tolerance steps={steps} />
        {!isLearner && voterCount % 2 === 0 && (
          <Notice tone="warning">
            {voterCount} voters tolerate no more failures than {voterCount - 1}, and a partition into two equal halves
            leaves neither with a quorum. Use an odd number of voters.
          </Notice>
        )}
      </Card>
    </Page>
  );
}
