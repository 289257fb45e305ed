/** Streams and plain topics in one form. A stream has a single partition. */
import type { Schemas } from "../../api/types";

export type SourceKind = "stream" | "topic";

export interface Source {
  kind: SourceKind;
  name: string;
  partitions: Schemas["StreamRecord"][];
  configs: Record<string, string>;
}

export function toSources(streams: Schemas["StreamRecord"][], topics: Schemas["TopicRecord"][]): Source[] {
  const unclaimed = new Map(streams.map((stream) => [stream.name, stream]));
  const claim = (name: string): Schemas["StreamRecord"] => {
    const stream = unclaimed.get(name) ?? { name, start: 0, end: 0, bytes: 0, segments: 0 };
    unclaimed.delete(name);
    return stream;
  };
  const sources = topics.map(({ name, partitions, configs }): Source => {
    return { kind: "topic", name, partitions: partitions.map(claim), configs };
  });
  for (const stream of unclaimed.values()) {
    // A name that starts with a number is a partition of a topic that was created or deleted between the two reads.
    if (!/^\d+-/.test(stream.name)) {
      sources.push({ kind: "stream", name: stream.name, partitions: [stream], configs: {} });
    }
  }
  return sources.sort((a, b) => a.name.localeCompare(b.name));
}

export function isCompacted(source: Source): boolean {
  return source.configs["cleanup.policy"]?.includes("compact") ?? false;
}

export function typeOf(source: Source): string {
  if (source.kind === "topic") {
    return isCompacted(source) ? "Compacted topic" : "Topic";
  }
  return source.name.endsWith(".changes") ? "Change feed" : "Stream";
}

/** Returns the word for one item of a source. */
export function nounOf(source: Source): string {
  return source.kind === "topic" ? "record" : "event";
}

export function total(source: Source, value: (partition: Schemas["StreamRecord"]) => number): number {
  return source.partitions.reduce((sum, partition) => sum + value(partition), 0);
}

export function sourcePath({ kind, name }: Pick<Source, "kind" | "name">): string {
  return `/streams/${kind}/${encodeURIComponent(name)}`;
}

export function groupPath(name: string): string {
  return `/streams/groups/show?name=${encodeURIComponent(name)}`;
}

export function kindOfPartition(partition: Schemas["GroupPartition"]): SourceKind {
  return partition.stream === partition.topic ? "stream" : "topic";
}

/** Returns the partitions of `source` in which a group has an offset or an assignment. */
export function partitionsIn(group: Schemas["GroupRecord"], source: Source): Schemas["GroupPartition"][] {
  return group.partitions.filter((one) => one.topic === source.name && kindOfPartition(one) === source.kind);
}

export function lagOf(partitions: Schemas["GroupPartition"][]): number {
  return partitions.reduce((sum, partition) => sum + (partition.lag ?? 0), 0);
}

/** Returns the grant that a stream's route requires. All routes of the audit stream require an administrator. */
export function grantFor(stream: string, grant: string): string {
  return stream === "audit" ? "administer" : grant;
}

/** Orders a command's names and flags, so that the CLI does not take a name such as `-x` for a flag. */
export function withNames(names: string[], flags: (string | number)[] = []): (string | number)[] {
  return names.some((name) => name.startsWith("-")) ? [...flags, "--", ...names] : [...names, ...flags];
}

/** Parses a whole number from a URL or a form. */
export function parseWhole(text: string | null): number | undefined {
  return text !== null && /^\d{1,15}$/.test(text) ? Number(text) : undefined;
}
