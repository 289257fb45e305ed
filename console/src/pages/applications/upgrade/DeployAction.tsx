import { useState, type ReactNode } from "react";
import { useNavigate } from "react-router";
import { Action, type Undo } from "../../../components";
import { formatDuration } from "../../../format";
import { deploy, TRANSFORM } from "./deploy";
import { CheckList } from "./DryRunCard";
import type { ParsedOptions } from "./options";
import type { Package } from "./package";
import type { DryRunState } from "./useDryRun";

interface DeployActionProps {
  contents: Package;
  /** The active version, unless this is an installation. */
  from?: number;
  options: ParsedOptions;
  isOnlyRehearsal: boolean;
  dryRun: DryRunState;
  command: string;
}

function undoOf({ from, options: { fields }, isOnlyRehearsal }: DeployActionProps): Undo {
  if (from === undefined) {
    const detail = "An installation cannot be reverted. You can remove the application later with the CLI.";
    return { possible: false, detail };
  }
  if (isOnlyRehearsal) {
    return { possible: true, detail: `Version ${from} stays active. Abort the change to end the rehearsal.` };
  }
  if (fields.finalize) {
    return { possible: false, detail: "You can abort the upgrade until the switch. It is then finalized at once." };
  }
  const deadline = fields.confirm_within_ms;
  const detail = `You can abort the upgrade before the switch, and revert to version ${from} until you finalize it.`;
  const automatic = ` It is reverted automatically unless you confirm it within ${formatDuration(deadline)} of the switch.`;
  return { possible: true, detail: deadline == null ? detail : detail + automatic };
}

function disabledReason({ options, dryRun: { query, checks } }: DeployActionProps): string | undefined {
  if (Object.keys(options.errors).length > 0) {
    return "Correct the options first.";
  }
  if (!query.data || query.isPlaceholderData) {
    return query.error ? "The dry run failed." : "The dry run is in progress.";
  }
  return checks.some(({ verdict }) => verdict === "refused") ? "A check of the dry run failed." : undefined;
}

/** Plans the change, and then opens its page. */
export function DeployAction(props: DeployActionProps): ReactNode {
  // An open dialog describes the versions that it opened with, even if its own request has since taken effect.
  const [opened, setOpened] = useState<{ from?: number }>();
  const { contents, options, isOnlyRehearsal, dryRun, command } = props;
  const { from } = opened ?? props;
  const changed = from === props.from ? undefined : "The active version has changed. See the Changes page.";
  const { application, version } = contents.manifest;
  const navigate = useNavigate();
  const [step, setStep] = useState<string>();
  const verb = from === undefined ? "Install" : isOnlyRehearsal ? "Rehearse" : "Upgrade";
  const target = `${verb === "Upgrade" ? "to " : ""}version ${version}`;
  const installsTransform = dryRun.checks.some(({ name, verdict }) => name === "contract" && verdict === "pending");
  return (
    <Action
      variant="primary"
      label={`${verb} ${target}`}
      submitLabel={verb}
      title={`${verb} ${application} ${target}`}
      permission={[application, ...(installsTransform ? [TRANSFORM] : [])].map((name) => `change ${name}`)}
      undo={undoOf({ ...props, from })}
      onOpenChange={(isOpen) => setOpened(isOpen ? { from } : undefined)}
      command={command}
      disabledReason={changed ?? disabledReason(props)}
      run={() => deploy(contents, options.fields, setStep).finally(() => setStep(undefined))}
      onDone={(change) => void navigate(`/changes/${change}`)}
    >
      <CheckList checks={dryRun.checks.filter(({ verdict }) => verdict === "warning")} />
      <p role="status">
        {step ?? changed ?? "The console uploads the package, and then shows the change as it happens."}
      </p>
    </Action>
  );
}
