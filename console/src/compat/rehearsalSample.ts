/**
 * Splits the description of a rehearsal sample into the results of the two versions. A description is a list such as
 * `reply:transfer/fee: none → 1; rows:accounts/balance ada: 5 → 4; and 2 more`. Values stay text, so numbers are exact.
 * The log stores only this text, so its syntax is frozen. The result is used only for display.
 */

const ASPECTS = "reply|events|rows|way-back|timers|calls|expiry|failure";
const SEPARATOR = new RegExp(`; (?=(?:${ASPECTS}):|the condition of |and \\d+ more$)`);
const LOCATION = new RegExp(`^(${ASPECTS}):([^/ ]+?)(/[^ ]*?)?(?: (.*?))??: (.*)$`, "s");
const ARROW = " → ";

export interface Sides {
  before: string;
  after: string;
  /** The parts that are not a pair of values, or that cannot be split unambiguously. */
  notes: string[];
}

function headingOf(aspect: string, name: string, key: string): string {
  switch (aspect) {
    case "reply":
      return "Reply";
    case "events":
      return `Events on ${name}`;
    case "rows":
      return `Row ${key} of ${name}`;
    case "way-back":
      return `Row ${key} of ${name}, as written (left) and after a round trip through the old shape (right)`;
    case "timers":
      return `Timer ${key}`;
    case "calls":
      return `Call ${key}`;
    case "expiry":
      return `Expiry time of row ${key} of ${name}`;
    default:
      return `Outcome (${name})`;
  }
}

/** Returns whether only the new version failed. */
export function isFailure(description: string): boolean {
  return description.startsWith("failure:");
}

export function sidesOf(description: string): Sides {
  const before: string[] = [];
  const after: string[] = [];
  const notes: string[] = [];
  let lastHeading: string | undefined;
  for (const part of description.split(SEPARATOR)) {
    const [, aspect = "", name = "", pointer, key = "", values = ""] = LOCATION.exec(part) ?? [];
    const pair = values.split(ARROW);
    if (pair.length !== 2) {
      notes.push(part.replace(/^and (\d+) more$/, "Further differences that the sample does not include: $1"));
      continue;
    }
    const heading = headingOf(aspect, name, key);
    const prefix = `${heading === lastHeading ? "" : `${heading}\n`}  ${pointer ? `${pointer.slice(1)}: ` : ""}`;
    before.push(prefix + pair[0]);
    after.push(prefix + pair[1]);
    lastHeading = heading;
  }
  return { before: before.join("\n"), after: after.join("\n"), notes };
}
