import type { ReactNode } from "react";
import { useSearchParams } from "react-router";
import type { Schemas } from "../../api/types";
import { isFailure, sidesOf } from "../../compat/rehearsalSample";
import { Diff, Field, Notice } from "../../components";
import { formatCount } from "../../format";

type Sample = Schemas["DifferenceRecord"];

function idOf({ index, place }: Sample): string {
  return `${index}.${place}`;
}

/** Explains why the node withheld the samples of a finding. */
export function Redacted({ application }: { application: string }): ReactNode {
  return (
    <Notice tone="neutral" title="The samples are hidden.">
      They contain application data. To see them, you need the permission <code>read {application} *</code> or{" "}
      <code>change {application}</code>.
    </Notice>
  );
}

/** Shows one of the rehearsal's samples, with the results of both versions side by side. */
export function Differences({ upgrade, samples }: { upgrade: Schemas["ChangeRecord"]; samples: Sample[] }): ReactNode {
  const [parameters, setParameters] = useSearchParams();
  const sample = samples.find((candidate) => idOf(candidate) === parameters.get("sample")) ?? samples[0];
  if (!sample) {
    return <Redacted application={upgrade.application} />;
  }
  const { before, after, notes } = sidesOf(sample.what);
  return (
    <>
      <Field label="Sample">
        <select
          value={idOf(sample)}
          onChange={(event) => setParameters({ sample: event.target.value }, { replace: true })}
        >
          {samples.map((option, position) => (
            <option key={idOf(option)} value={idOf(option)}>
              {position + 1} of {samples.length}: {option.command} in entry {formatCount(option.index)}
              {option.place > 0 && `, position ${option.place}`}
              {isFailure(option.what) && " (failed)"}
            </option>
          ))}
        </select>
      </Field>
      {before !== "" && (
        <Diff
          before={before}
          after={after}
          beforeLabel={`Version ${upgrade.from}`}
          afterLabel={`Version ${upgrade.to}`}
        />
      )}
      {notes.map((note, position) => (
        <p key={position} className="muted">
          {note}
        </p>
      ))}
      <details>
        <summary className="muted">Recorded text</summary>
        <pre className="code-block" tabIndex={0}>
          {sample.what}
        </pre>
      </details>
    </>
  );
}
