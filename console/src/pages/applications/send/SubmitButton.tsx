import { Play, Send } from "lucide-react";
import type { ReactNode } from "react";
import { usePermission } from "../../../api/permission";
import { Action, Button, Cli, Notice } from "../../../components";
import { cli } from "../../../format/shell";
import { isUnresolved, type Submission } from "./submit";

interface SubmitButtonProps {
  submission: Submission;
  /** The reason that the payload cannot be sent. */
  error?: string;
  onSubmit: () => Promise<void>;
}

function commandLine({ kind, app, name, version, payload }: Submission): string {
  const flags = version === 1 ? [] : ["--payload-version", version];
  return cli(kind === "command" ? "send" : "query", app, name, flags, payload.startsWith("-") && "--", payload || null);
}

function CommandButton({ submission, error, onSubmit }: SubmitButtonProps): ReactNode {
  const { app, name } = submission;
  return (
    <Action
      variant="primary"
      icon={Send}
      label="Send command"
      submitLabel="Send"
      title={`Send ${name} to ${app}`}
      // An upgrade can replace the payload version or the schema, which resets the form.
      subject={commandLine(submission)}
      permission={`send ${app} ${name}`}
      undo={{ possible: false, detail: "The command changes the application’s live data." }}
      command={commandLine(submission)}
      disabledReason={error}
      run={onSubmit}
    >
      {isUnresolved(submission) && (
        <Notice tone="info">This repeats a command that has no response yet. The cluster applies it only once.</Notice>
      )}
    </Action>
  );
}

/** A query changes nothing, so it needs no confirmation. */
function QueryButton({ submission: { app, name }, error, onSubmit }: SubmitButtonProps): ReactNode {
  const permission = usePermission(`query ${app} ${name}`);
  return (
    <Button
      variant="primary"
      icon={Play}
      disabled={permission.isPending}
      disabledReason={permission.reason ?? error}
      onClick={() => void onSubmit()}
    >
      Run query
    </Button>
  );
}

export function SubmitButton(props: SubmitButtonProps): ReactNode {
  return (
    <>
      <div className="row row-end">
        {props.submission.kind === "command" ? <CommandButton {...props} /> : <QueryButton {...props} />}
      </div>
      <Cli command={commandLine(props.submission)} />
    </>
  );
}
