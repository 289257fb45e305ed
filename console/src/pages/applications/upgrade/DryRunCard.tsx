import { RefreshCw } from "lucide-react";
import type { ReactNode } from "react";
import type { Schemas } from "../../../api/types";
import { Badge, Button, Card, Cli, Loaded, Message, Notice, type Tone } from "../../../components";
import { plural, sentence } from "../../../format";
import type { Check } from "./checks";
import type { DryRunState } from "./useDryRun";

/** The verdicts, most urgent first. */
const VERDICTS: [Check["verdict"], string, Tone][] = [
  ["refused", "Failed", "danger"],
  ["warning", "Warning", "warning"],
  ["pending", "Pending", "info"],
  ["met", "Passed", "good"],
];

export function CheckList({ checks }: { checks: Check[] }): ReactNode {
  const items = VERDICTS.flatMap(([verdict, label, tone]) =>
    checks
      .filter((check) => check.verdict === verdict)
      .map(({ what }, position) => (
        <li key={`${verdict} ${position}`}>
          <Badge tone={tone}>{label}</Badge>
          <span>
            <Message text={what} />
          </span>
        </li>
      )),
  );
  return items.length > 0 && <ul className="app-list">{items}</ul>;
}

function forecastOf(checks: Check[]): { tone: Tone; title: string; summary: string } {
  const count = (verdict: Check["verdict"]): number => checks.filter((check) => check.verdict === verdict).length;
  if (count("refused") > 0) {
    const title = `The plan would be rejected, for ${plural(count("refused"), "reason")}.`;
    return { tone: "danger", title, summary: "Dry run failed" };
  }
  if (count("warning") > 0) {
    const warnings = plural(count("warning"), "warning");
    return { tone: "warning", title: `The plan would be accepted, with ${warnings}.`, summary: `Dry run: ${warnings}` };
  }
  return { tone: "good", title: "The plan would be accepted.", summary: "Dry run passed" };
}

/** Summarizes the dry run, whose card can be below the fold. */
export function DryRunBadge({ query, checks }: DryRunState): ReactNode {
  const { tone, summary } = forecastOf(checks);
  return <span role="status">{query.data && query.isEnabled && <Badge tone={tone}>{summary}</Badge>}</span>;
}

function Step({ step: { name, what, undo } }: { step: Schemas["StepAhead"] }): ReactNode {
  // This step is the time in which the safeguards can revert the change, and its `undo` says how to end that time.
  const isMonitoring = name === "keep";
  return (
    <li>
      <strong>{isMonitoring ? "Monitor" : sentence(name)}.</strong> <Message text={what} />
      <div className="muted">{isMonitoring ? sentence(undo) : `To undo: ${undo}`}</div>
    </li>
  );
}

/** Ends the steps at the rehearsal. The node describes the plan that is sent, whose rehearsal is merely very long. */
function untilRehearsal(steps: Schemas["StepAhead"][]): Schemas["StepAhead"][] {
  const what =
    "The new version is rehearsed on live commands, and its effects are discarded, until you abort the change";
  return steps
    .slice(0, steps.findIndex(({ name }) => name === "rehearse") + 1)
    .map((step) => (step.name === "rehearse" ? { ...step, what } : step));
}

interface DryRunCardProps extends DryRunState {
  command: string;
  isOnlyRehearsal: boolean;
}

export function DryRunCard({ query, checks, command, isOnlyRehearsal }: DryRunCardProps): ReactNode {
  const { tone, title } = forecastOf(checks);
  const passed = checks.filter(({ verdict }) => verdict === "met");
  return (
    <Card
      title="Dry run"
      description="The cluster checks the plan without changing anything."
      actions={
        <Button
          small
          icon={RefreshCw}
          disabled={query.isFetching || !query.isEnabled}
          onClick={() => void query.refetch()}
        >
          {query.isFetching ? "Checking…" : "Check again"}
        </Button>
      }
    >
      {query.isEnabled ? (
        <Loaded query={query}>
          {({ steps }) => (
            <>
              <Notice tone={tone} title={title} />
              <CheckList checks={checks.filter(({ verdict }) => verdict !== "met")} />
              <details>
                <summary>{plural(passed.length, "check")} passed</summary>
                <CheckList checks={passed} />
              </details>
              {steps.length > 0 && <h3>Steps</h3>}
              <ol className="app-steps">
                {(isOnlyRehearsal ? untilRehearsal(steps) : steps).map((step, position) => (
                  <Step key={position} step={step} />
                ))}
              </ol>
            </>
          )}
        </Loaded>
      ) : (
        <p className="muted">Correct the options to repeat the dry run.</p>
      )}
      <Cli command={command} />
    </Card>
  );
}
