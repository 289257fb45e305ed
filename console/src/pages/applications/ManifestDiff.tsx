import { useMemo, type ReactNode } from "react";
import { isJsonObject } from "../../api/json";
import { Badge, Diff, type Tone } from "../../components";
import { normalize, type Manifest } from "./manifest";

type Verb = "Added" | "Changed" | "Removed";

const TONES: Record<Verb, Tone> = { Added: "good", Changed: "warning", Removed: "danger" };

function isNested(value: unknown): boolean {
  if (Array.isArray(value)) {
    return value.some((item) => Array.isArray(item) || isJsonObject(item));
  }
  return isJsonObject(value) && Object.keys(value).length > 0;
}

/** Formats a value like YAML. Without brackets and commas, a change to one field changes one line. */
function linesOf(value: unknown): string[] {
  if (!isNested(value)) {
    return [JSON.stringify(value)];
  }
  if (Array.isArray(value)) {
    return value.flatMap((item) => linesOf(item).map((line, position) => `${position === 0 ? "-" : " "} ${line}`));
  }
  return Object.entries(value as object)
    .filter(([, member]) => member !== undefined)
    .flatMap(([key, member]) =>
      isNested(member)
        ? [`${key}:`, ...linesOf(member).map((line) => `  ${line}`)]
        : `${key}: ${JSON.stringify(member)}`,
    );
}

/** Returns the JSON of each declaration, by its kind and name. */
function declarations(manifest: Manifest): Map<string, string> {
  const named = <T,>(items: T[] | undefined, label: (item: T) => string): [string, string][] =>
    (items ?? []).map((item) => [label(item), JSON.stringify(item)]);
  return new Map([
    ...named(manifest.commands, ({ name }) => `command ${name}`),
    ...named(manifest.queries, ({ name }) => `query ${name}`),
    ...named(manifest.tables, ({ name }) => `table ${name}`),
    ...named(manifest.streams, ({ name }) => `stream ${name}`),
    ...named(manifest.moves, ({ from, to }) => `move from ${from} to ${to}`),
    ...named(manifest.expected_differences, ({ at }) => `expected difference ${at}`),
    ...named(Object.entries(manifest.config ?? {}), ([name]) => `setting ${name}`),
  ]);
}

function summarize(before: Manifest, after: Manifest): [Verb, string][] {
  const [old, current] = [declarations(before), declarations(after)];
  const labels = [...new Set([...current.keys(), ...old.keys()])];
  return labels
    .filter((label) => old.get(label) !== current.get(label))
    .map((label) => [old.has(label) ? (current.has(label) ? "Changed" : "Removed") : "Added", label]);
}

/** Lists the declarations that differ between two manifests, and shows both side by side. */
export function ManifestDiff({ before, after }: { before: Manifest; after: Manifest }): ReactNode {
  const { summary, texts } = useMemo(() => {
    const [old, current] = [normalize(before), normalize(after)];
    return {
      summary: summarize(old, current),
      texts: { before: linesOf(old).join("\n"), after: linesOf(current).join("\n") },
    };
  }, [before, after]);
  return (
    <>
      {summary.length === 0 ? (
        <p className="muted">Both versions have the same commands, queries, tables, streams and configuration.</p>
      ) : (
        <ul className="app-list" aria-label="Changed declarations">
          {summary.map(([verb, label]) => (
            <li key={label}>
              <Badge tone={TONES[verb]}>{verb}</Badge> <span>{label}</span>
            </li>
          ))}
        </ul>
      )}
      <Diff {...texts} beforeLabel={`Version ${before.version}`} afterLabel={`Version ${after.version}`} collapse />
    </>
  );
}
