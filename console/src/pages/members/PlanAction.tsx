import { useQuery } from "@tanstack/react-query";
import { useState, type ReactNode } from "react";
import { useNavigate } from "react-router";
import { api } from "../../api/client";
import type { Schemas } from "../../api/types";
import { Action, Checkbox, Field, Loaded, Message, Notice, type Undo } from "../../components";
import { cli } from "../../format/shell";
import type { Roster } from "./roster";
import { Tolerance } from "./Tolerance";

const DRY_RUN_POLL_MS = 3000;
const NO_OPTIONS = { allowDegraded: false, oneStep: false, joinFirst: false, reason: "" };

interface PlanActionProps {
  label: string;
  title: string;
  roster: Roster;
  /** The future membership. It is absent while the dialog's form is incomplete. */
  plan?: Pick<Schemas["MembersRequest"], "voters" | "demote" | "remove">;
  /** The arguments of `seachange members`. */
  words: string[];
  undo: Undo;
  /** The advanced options that apply to this plan. */
  advanced: ("oneStep" | "joinFirst")[];
  isDangerous?: boolean;
  onOpen?: () => void;
  children?: ReactNode;
}

/** An action that changes the membership. It can be submitted only after a dry run has accepted the same request. */
export function PlanAction(props: PlanActionProps): ReactNode {
  const { roster, plan, advanced } = props;
  const navigate = useNavigate();
  const [isOpen, setIsOpen] = useState(false);
  const [options, setOptions] = useState(NO_OPTIONS);
  const set = (changed: Partial<typeof options>): void => setOptions({ ...options, ...changed });
  const request = {
    voters: [],
    ...plan,
    before: roster.voters.map(({ node }) => String(node)),
    one_step: options.oneStep,
    join_first: options.joinFirst,
    allow_degraded: options.allowDegraded,
  };
  const dryRun = useQuery({
    queryKey: ["members dry run", request],
    queryFn: ({ signal }) => api.post("/v1/members/dry-run", { body: request, signal }),
    enabled: isOpen && plan !== undefined,
    refetchInterval: DRY_RUN_POLL_MS,
    placeholderData: (previous) => previous,
    gcTime: 0,
  });
  const [before, ...later] = dryRun.data?.steps ?? [];
  const degrades = later.some((step) => (step.may_fail ?? -1) < (before?.may_fail ?? 0));

  let invalidReason;
  if (plan === undefined) {
    invalidReason = "Select a member first.";
  } else if (!dryRun.isSuccess || dryRun.isPlaceholderData) {
    invalidReason = "The dry run has not succeeded yet.";
  } else if (dryRun.data.refused != null) {
    invalidReason = "The cluster would reject this change.";
  }

  return (
    <Action
      label={props.label}
      title={props.title}
      variant={props.isDangerous ? "danger" : undefined}
      wide
      permission="operate"
      undo={props.undo}
      disabledReason={roster.blockedReason}
      invalidReason={invalidReason}
      command={cli(
        "members",
        props.words,
        options.allowDegraded && "--allow-degraded",
        options.oneStep && "--one-step",
        options.joinFirst && "--join-first",
        options.reason !== "" && `--reason=${options.reason}`,
      )}
      onOpenChange={(open) => {
        setIsOpen(open);
        setOptions(NO_OPTIONS);
        if (open) {
          props.onOpen?.();
        }
      }}
      run={() => api.post("/v1/members", { body: { ...request, reason: options.reason || undefined } })}
      success="The membership change has started."
      onDone={() => void navigate("/members")}
    >
      {props.children}
      {plan && (
        <Loaded query={dryRun}>
          {({ steps, cautions = [], refused }) => (
            <>
              <Tolerance steps={steps} />
              {cautions.map((caution) => (
                <Notice key={caution.what} tone="warning">
                  <Message text={caution.what} />
                </Notice>
              ))}
              {refused != null && (
                <Notice tone="danger" title="The cluster would reject this change.">
                  <Message text={refused} />
                </Notice>
              )}
            </>
          )}
        </Loaded>
      )}
      {(degrades || options.allowDegraded) && (
        <Checkbox
          label="Accept the lower fault tolerance"
          checked={options.allowDegraded}
          onChange={(allowDegraded) => set({ allowDegraded })}
        />
      )}
      <Field label="Reason" hint="Optional. It is recorded in the change's history.">
        <input value={options.reason} onChange={(event) => set({ reason: event.target.value })} />
      </Field>
      {advanced.length > 0 && (
        <details>
          <summary>Advanced options</summary>
          <div className="stack member-advanced">
            {advanced.includes("oneStep") && (
              <Checkbox
                label="Change the voters in one step"
                hint="Adds or removes the voter without joint consensus."
                checked={options.oneStep}
                onChange={(oneStep) => set({ oneStep, joinFirst: false })}
              />
            )}
            {advanced.includes("joinFirst") && (
              <Checkbox
                label="Do not wait for the new voter to catch up"
                hint="It counts as a failed voter until it has caught up."
                checked={options.joinFirst}
                onChange={(joinFirst) => set({ joinFirst, oneStep: false })}
              />
            )}
          </div>
        </details>
      )}
    </Action>
  );
}
