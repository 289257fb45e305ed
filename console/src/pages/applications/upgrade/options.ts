/** The options of an upgrade: the form's values, and the request fields and CLI flags that they stand for. */

import type { Schemas } from "../../../api/types";

/** The number that is added to a rehearsal's commands so that it never completes (`RehearsalPlan::ENDLESS`). */
const ENDLESS = 2 ** 50;
const UNIT_MS: Record<string, number> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

export const DEFAULT_OPTIONS = {
  rehearse: false,
  rehearseFor: "10s",
  rehearseCommands: "",
  oneIn: "",
  differencesMax: "",
  expected: "",
  onlyRehearse: false,
  verifyData: false,
  finalize: false,
  revertOnTrap: true,
  confirmWithin: "",
  refusalsMax: "",
  allowBreaking: false,
  breakingReason: "",
};

export type Options = typeof DEFAULT_OPTIONS;
export type PlanFields = Omit<Schemas["PlanRequest"], "manifest" | "code">;

export interface ParsedOptions {
  fields: PlanFields;
  flags: string[];
  errors: Partial<Record<keyof Options, string>>;
}

function parseCount(text: string): number {
  return /^\d+$/.test(text) ? Number(text) : NaN;
}

function parseDuration(text: string): number {
  const parts = [...text.matchAll(/(\d+)(ms|[smhd])/g)];
  const isComplete = parts.map(([part]) => part).join("") === text;
  return isComplete
    ? parts.reduce((sum, [, amount, unit]) => sum + Number(amount) * (UNIT_MS[unit ?? ""] ?? NaN), 0)
    : NaN;
}

export function parseOptions(options: Options): ParsedOptions {
  const { fields, flags, errors }: ParsedOptions = { fields: {}, flags: [], errors: {} };
  const textOf = (name: keyof Options): string => String(options[name]).replace(/\s/g, "");
  const read = (name: keyof Options, parse: (text: string) => number, error: string): number | undefined => {
    const value = textOf(name) === "" ? undefined : parse(textOf(name));
    if (value !== undefined && !(value < ENDLESS)) {
      errors[name] = error;
      return undefined;
    }
    return value;
  };
  const count = (name: keyof Options): number | undefined => read(name, parseCount, "Enter a whole number.");
  const duration = (name: keyof Options): number | undefined =>
    read(name, parseDuration, "Enter a duration such as 90s, 10m or 2h.");
  const flag = (name: string, value: string | number | boolean | null | undefined): void => {
    if (value === true) {
      flags.push(name);
    } else if (value != null && value !== false && value !== "") {
      flags.push(...(String(value).startsWith("-") ? [`${name}=${value}`] : [name, String(value)]));
    }
  };

  if (options.rehearse) {
    const [commands, for_ms, one_in] = [count("rehearseCommands"), duration("rehearseFor"), count("oneIn")];
    if (commands === undefined && for_ms === undefined) {
      errors.rehearseFor ??= "Enter a duration or a number of commands.";
    }
    const expected = options.expected.split("\n").flatMap((line) => line.trim() || []);
    fields.rehearse = {
      commands: options.onlyRehearse ? ENDLESS + (commands ?? 0) : commands,
      for_ms,
      one_in,
      differences_max: count("differencesMax"),
      expected,
    };
    const parts = [commands, textOf("rehearseFor") || undefined, one_in === undefined ? undefined : `1-in-${one_in}`];
    flag("--rehearse", parts.filter((part) => part !== undefined).join());
    flag("--differences-max", fields.rehearse.differences_max);
    expected.forEach((location) => flag("--expect-difference", location));
    flag("--only-rehearse", options.onlyRehearse);
  }
  fields.verify_data = options.verifyData;
  fields.finalize = options.finalize;
  flag("--verify-data", options.verifyData);
  flag("--finalize", options.finalize);
  if (!options.finalize) {
    fields.revert_on_trap = options.revertOnTrap ? undefined : false;
    fields.confirm_within_ms = duration("confirmWithin");
    fields.refusals_max = count("refusalsMax");
    flag("--no-revert-on-trap", !options.revertOnTrap);
    flag("--confirm-within", textOf("confirmWithin"));
    flag("--refusals-max", fields.refusals_max);
  }
  if (options.allowBreaking) {
    fields.allow_breaking = options.breakingReason.trim();
    if (fields.allow_breaking === "") {
      errors.breakingReason = "Enter the reason for the breaking change.";
    }
    flag("--allow-breaking", fields.allow_breaking);
  }
  return { fields, flags, errors };
}
