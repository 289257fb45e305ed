import { useDeferredValue, useMemo, type ReactNode } from "react";
import { Diff } from "../../components";
import { formatBytes } from "../../format";
import { indent, syntaxError } from "./jsonText";
import type { Row } from "./rows";

const LINES_MAX = 500;
const LINE_LENGTH_MAX = 2000;
const CONTEXT_LINES = 3;

/** Returns the text that represents a document in a comparison. */
export function comparable({ json, meta }: Row): string {
  return json ?? `File: ${meta?.value?.media}, ${formatBytes(meta?.value?.bytes)}`;
}

/** Returns both texts in the same layout. Large ones are reduced to an excerpt that starts at their first difference. */
function excerpts(before: string, after: string): { texts: string[]; isPartial: boolean } {
  const lines = (text: string): string[] => (syntaxError(text) === undefined ? indent(text) : text).split("\n");
  const [left, right] = [lines(before), lines(after)];
  const isLong = Math.max(left.length, right.length) > LINES_MAX;
  const firstDifference = left.findIndex((line, position) => line !== right[position]);
  const start = isLong ? Math.max(0, firstDifference - CONTEXT_LINES) : 0;
  const parts = [left, right].map((all) => all.slice(start, start + LINES_MAX));
  return {
    texts: parts.map((part) => part.map((line) => line.slice(0, LINE_LENGTH_MAX)).join("\n")),
    isPartial: isLong || parts.flat().some((line) => line.length > LINE_LENGTH_MAX),
  };
}

interface DocumentDiffProps {
  before: string;
  after: string;
  beforeLabel: string;
  afterLabel: string;
}

/** Compares two documents of any size, and ignores their whitespace. */
export function DocumentDiff({ before, after, ...labels }: DocumentDiffProps): ReactNode {
  const settled = useDeferredValue(after);
  const { texts, isPartial } = useMemo(() => excerpts(before, settled), [before, settled]);
  const [left = "", right = ""] = texts;
  return (
    <>
      <Diff before={left} after={right} collapse={left !== right || isPartial} {...labels} />
      {isPartial && (
        <p className="field-note">
          The documents are large, so this is an excerpt from their first difference. They may also differ elsewhere.
        </p>
      )}
    </>
  );
}
