import type { ReactNode } from "react";
import { Card, Checkbox, Field } from "../../../components";
import type { Options, ParsedOptions } from "./options";

type NamesOf<T> = { [Name in keyof Options]: Options[Name] extends T ? Name : never }[keyof Options];

interface OptionsFormProps {
  options: Options;
  errors: ParsedOptions["errors"];
  onChange: (options: Options) => void;
}

export function OptionsForm({ options, errors, onChange }: OptionsFormProps): ReactNode {
  const checkbox = (name: NamesOf<boolean>, label: string, hint: string): ReactNode => (
    <Checkbox {...{ label, hint }} checked={options[name]} onChange={(on) => onChange({ ...options, [name]: on })} />
  );
  const input = (name: NamesOf<string>, label: string, placeholder: string, hint?: string): ReactNode => (
    <Field {...{ label, hint }} error={errors[name]}>
      <input
        value={options[name]}
        placeholder={placeholder}
        onChange={(event) => onChange({ ...options, [name]: event.target.value })}
      />
    </Field>
  );
  return (
    <div className="stack app-column">
      <Card title="Before the switch">
        {checkbox("rehearse", "Rehearse", "Run the new version on live commands, and compare its results.")}
        {options.rehearse && (
          <div className="stack app-indented">
            <div className="app-pair">
              {input("rehearseFor", "Duration", "No minimum")}
              {input("rehearseCommands", "Commands", "No minimum")}
              {input("oneIn", "Sample one in", "1")}
              {input("differencesMax", "Difference limit", "0")}
            </div>
            <Field label="Expected differences" hint="One on each line, in addition to those in the manifest.">
              <textarea
                rows={2}
                value={options.expected}
                placeholder="reply:COMMAND/field"
                spellCheck={false}
                onChange={(event) => onChange({ ...options, expected: event.target.value })}
              />
            </Field>
            {checkbox("onlyRehearse", "Only rehearse", "Do not switch. The rehearsal continues until you abort it.")}
          </div>
        )}
        {checkbox("verifyData", "Verify data", "Convert every stored row to the new shape and back.")}
        {checkbox(
          "allowBreaking",
          "Allow a breaking change",
          "Accept a version that existing clients may not work with.",
        )}
        {options.allowBreaking && (
          <div className="app-indented">
            {input("breakingReason", "Reason", "", "Say why the clients are not affected.")}
          </div>
        )}
      </Card>
      <Card title="After the switch">
        {checkbox("finalize", "Finalize at once", "The upgrade then cannot be reverted.")}
        {!options.finalize && (
          <>
            {checkbox("revertOnTrap", "Revert on a trap", "Revert if only the new version traps on a command.")}
            {input(
              "confirmWithin",
              "Confirmation deadline",
              "None",
              "Revert unless you confirm the upgrade within this time, such as 10m.",
            )}
            {input(
              "refusalsMax",
              "Refusal limit",
              "None",
              "Revert if the new version refuses more than this many commands that the old one would apply.",
            )}
          </>
        )}
      </Card>
    </div>
  );
}
