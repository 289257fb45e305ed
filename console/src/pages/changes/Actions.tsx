import { ArrowLeftRight, Ban, Check, Lock, ThumbsUp, Undo2 } from "lucide-react";
import type { ReactNode } from "react";
import { Link } from "react-router";
import { isInProgress } from "../../api/cluster";
import { fieldsOf } from "../../compat/changes";
import { Notice } from "../../components";
import { formatCount, plural } from "../../format";
import { hasBlocker, isBeforeSwitch, migrationPath, movesOf, type Change } from "./change";
import { usePartialRows } from "./partialRows";
import { PartialRowWarnings } from "./PartialRowWarnings";
import { StepAction } from "./StepAction";
import { FinalizePreview, RevertPreview } from "./StepPreview";

/** Lists what an approval before the switch accepts. It is empty if the node would refuse one. */
function findingsOf(change: Change): string[] {
  const { rehearsal, verified = [] } = change.upgrade ?? {};
  const findings: string[] = [];
  if (rehearsal && hasBlocker(change, "approval_of_differences")) {
    findings.push(
      `Unexpected differences in ${formatCount(rehearsal.differed)} of ${plural(rehearsal.commands, "rehearsed command")}, and any that the rehearsal finds later`,
    );
    if (rehearsal.trapped > 0) {
      findings.push(`${plural(rehearsal.trapped, "command")} on which only the new version failed`);
    }
  }
  if (hasBlocker(change, "approval_of_rows")) {
    findings.push(`${plural(Math.max(0, ...verified.map(({ failed }) => failed)), "row")} that failed verification`);
  }
  if (hasBlocker(change, "unfit_rows") && !fieldsOf(change).moves_approved) {
    const failed = movesOf(change).filter((move) => move.failed > 0);
    findings.push(...failed.map((move) => `${plural(move.failed, "row")} of table ${move.from} that cannot be moved`));
  }
  for (const { code, what } of change.blockers) {
    const rows = code === "unfit_rows" && /^version \d+ cannot read (\d+ rows? of table [^\s:]+)/.exec(what)?.[1];
    if (rows) {
      findings.push(`${rows} that the new version cannot read`);
    }
    const [, step, effect] = /^((?:step|migration) \S+) (makes rows read-only|limits the growth)/.exec(what) ?? [];
    if (code === "unfit_rows" && step) {
      findings.push(
        effect === "limits the growth"
          ? `Groups that cannot grow beyond a limit of ${step} until finalization`
          : `Rows that commands cannot change until finalization, because ${step} looks them up too often`,
      );
    }
  }
  return rehearsal?.unlike ? [] : findings;
}

function Approve({ change }: { change: Change }): ReactNode {
  const findings = findingsOf(change);
  if (findings.length === 0) {
    return null;
  }
  const isFinal = change.upgrade?.finalize === true || change.upgrade?.from == null;
  const detail = isFinal
    ? "The change switches as soon as nothing else blocks it, and is finalized at once."
    : "The change switches as soon as nothing else blocks it. You cannot withdraw the approval, but you can revert the upgrade until it is finalized.";
  return (
    <StepAction
      change={change}
      step="approve"
      icon={ThumbsUp}
      variant="primary"
      // An approval covers every finding, including one that appears while the dialog is open.
      subject={String(findings.length)}
      undo={{ possible: !isFinal, detail }}
    >
      <p>You accept these findings:</p>
      <ul>
        {findings.map((finding) => (
          <li key={finding}>{finding}</li>
        ))}
      </ul>
    </StepAction>
  );
}

const ABORT_EFFECTS = new Map([
  ["application", "The new version is never activated."],
  ["members", "The voters stay as they are. The abort is refused if the Raft configuration has started to change."],
  ["security", "The current settings stay active."],
  ["migration", "The copy stops, and the rows that were copied stay in this cluster."],
  ["takeover", "The source cluster continues to serve. The abort is refused if it has already handed over."],
]);

function Abort({ change }: { change: Change }): ReactNode {
  const detail = "An aborted change cannot be resumed. To try again, plan a new change.";
  return (
    <StepAction change={change} step="abort" icon={Ban} variant="danger" undo={{ possible: false, detail }}>
      <p>{ABORT_EFFECTS.get(change.kind)}</p>
      {change.kind === "migration" && (
        <Notice tone="warning" title="An abort does not notify the source cluster.">
          It may continue to record changes for this cluster. To notify it too, use the{" "}
          <Link to={migrationPath(change)}>migration's page</Link> or <code>seachange migrate stop {change.id}</code>.
          If the copy has not been verified yet, copied rows can violate a unique index.
        </Notice>
      )}
    </StepAction>
  );
}

interface ActionsProps {
  change: Change;
  onWarnings: (warnings: string[]) => void;
}

/** The decisions after the switch of an upgrade or a security change. */
function Decisions({ change, onWarnings }: ActionsProps): ReactNode {
  const partialRows = usePartialRows(change);
  const { upgrade } = change;
  const hasDeadline = change.confirm_by_ms != null;
  const later = (change.app?.reversible ?? 0) > change.id ? " The later releases are reverted too." : "";
  return (
    <>
      {partialRows.needsApproval && (
        <StepAction
          change={change}
          step="approve"
          icon={ThumbsUp}
          undo={{ possible: false, detail: "The approval also covers rows that become partial later." }}
        >
          <p>This allows a revert despite partial documents. It does not revert the change.</p>
          <PartialRowWarnings rows={{ ...partialRows, needsApproval: false }} />
        </StepAction>
      )}
      <StepAction
        change={change}
        step="revert"
        icon={Undo2}
        variant="danger"
        onWarnings={onWarnings}
        undo={{ possible: false, detail: "A revert ends this change. To try again, plan a new change." }}
      >
        <p>
          {upgrade
            ? `Version ${upgrade.from} of ${upgrade.application} becomes active again at a single log entry.${later}`
            : "The previous TLS settings become active again. Clients that depend on the new settings can no longer connect."}
        </p>
        {upgrade && <RevertPreview change={change.id} fallback={<PartialRowWarnings rows={partialRows} />} />}
      </StepAction>
      <StepAction
        change={change}
        step="finalize"
        icon={Lock}
        undo={{ possible: false, detail: "A finalized change is permanent, and can no longer be reverted." }}
      >
        <p>
          {upgrade
            ? `${upgrade.application} can no longer be reverted to a version before ${upgrade.to}, and rows of older layouts are converted in the background. To return to the old code later, deploy it as a new version. Undoing a migration requires a new migration.`
            : "The new TLS settings stay active. To restore the previous ones later, plan another change."}
        </p>
        {upgrade && <FinalizePreview change={change.id} />}
      </StepAction>
      {hasDeadline && (
        <StepAction
          change={change}
          step="confirm"
          icon={Check}
          variant="primary"
          undo={{ possible: true, detail: "The deadline cannot be restored, but you can still revert the upgrade." }}
        >
          <p>This cancels the automatic revert at the deadline. The other safeguards stay active until you finalize.</p>
        </StepAction>
      )}
    </>
  );
}

/** The steps that the change's kind and stage allow. */
export function Actions({ change, onWarnings }: ActionsProps): ReactNode {
  const { kind, stage } = change;
  if (!isInProgress(change) || !ABORT_EFFECTS.has(kind)) {
    return null;
  }
  return (
    <>
      {(isBeforeSwitch(change) || kind === "members") && <Abort change={change} />}
      {isBeforeSwitch(change) && <Approve change={change} />}
      {stage === "switched" && (kind === "application" || kind === "security") && (
        <Decisions change={change} onWarnings={onWarnings} />
      )}
      {(kind === "migration" || kind === "takeover") && (
        <Link className="button button-primary" to={migrationPath(change)}>
          <ArrowLeftRight size={15} aria-hidden />
          {stage === "switched" && !change.isRemote ? "Revert or finalize" : "Open the migration"}
        </Link>
      )}
    </>
  );
}
