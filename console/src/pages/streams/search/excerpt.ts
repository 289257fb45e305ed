const CONTEXT_BEFORE = 24;
const CONTEXT_AFTER = 40;

/** A match and its context. The context has an ellipsis where it is truncated. */
export interface Excerpt {
  before: string;
  match: string;
  after: string;
}

/** Returns a pattern for literal text in any case. Lowercasing would shift positions, because it can change lengths. */
export function patternOf(text: string): RegExp {
  return new RegExp(text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"), "iu");
}

/** Decodes the escapes with which JSON libraries write characters outside ASCII. */
function decodeEscapes(text: string): string {
  return text.replace(/\\u([\da-f]{4})/gi, (_, hex: string) => String.fromCharCode(parseInt(hex, 16)));
}

/** Replaces control characters, which are invisible or reorder the text around them. */
function printable(text: string): string {
  return text.replace(/\s/g, " ").replace(/[\p{Cc}\p{Bidi_Control}]/gu, "\ufffd");
}

/** Returns the first match in `text`, or else the first match after decoding its escapes. */
export function findExcerpt(text: string, pattern: RegExp): Excerpt | undefined {
  const found = pattern.exec(text) ?? pattern.exec(decodeEscapes(text));
  if (!found) {
    return undefined;
  }
  const { input, index: start, 0: match } = found;
  const end = start + match.length;
  const [from, to] = [Math.max(0, start - CONTEXT_BEFORE), end + CONTEXT_AFTER];
  // Truncation can leave half of a surrogate pair.
  const context = (part: string): string => printable(part.replace(/\p{Surrogate}/gu, ""));
  return {
    before: (from > 0 ? "…" : "") + context(input.slice(from, start)),
    match: printable(match),
    after: context(input.slice(end, to)) + (to < input.length ? "…" : ""),
  };
}
