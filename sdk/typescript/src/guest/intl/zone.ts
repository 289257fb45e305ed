// Looks up the offsets and names of time zones.

/** The contents of zones.json. Strings are searched in place, because decoding them would be repeated in every call. */
export interface ZoneData {
  iana: string;
  cldr: string;
  /** `CANONICAL_NAME|HISTORY` by name in lower case, where `HISTORY` is a position in `histories`. */
  zones: Record<string, string>;
  /** `SHORT|LONG`. An empty name stands for the offset. */
  names: string[];
  /**
   * `LAST_YEAR|STATES|TRANSITIONS`. Later years repeat earlier ones, unless `LAST_YEAR` is 0. A state is an offset in
   * seconds and a position in `names`. A transition is a time and the position of a state, both in base 36.
   */
  histories: string[];
}

export interface ZoneState {
  offsetSeconds: number;
  /** An item of `ZoneData.names`. */
  names: string;
}

export interface Zone {
  name: string;
  at(timeMs: number): ZoneState;
}

/** The times of transitions count seconds, and have this value at the Unix epoch. */
export const EPOCH_SECONDS = 2 ** 33;
export const TIME_DIGITS = 7;
const TRANSITION_DIGITS = TIME_DIGITS + 1;
const WEEK_MS = 7 * 86_400_000;

const UTC: Zone = { name: "UTC", at: () => ({ offsetSeconds: 0, names: "UTC|Coordinated Universal Time" }) };
const found = new Map([["utc", UTC]]);
let data: ZoneData | undefined;

export function provideZones(zones: ZoneData): void {
  data = zones;
}

function isLeap(year: number): boolean {
  return year % 4 === 0 && (year % 100 !== 0 || year % 400 === 0);
}

/** Moves a time after `lastYear` to the latest year up to `lastYear` that has the same calendar. */
export function intoRecordedYears(timeMs: number, lastYear: number): number {
  const year = new Date(timeMs).getUTCFullYear();
  if (year <= lastYear) return timeMs;
  const startMs = Date.UTC(year, 0);
  for (let earlier = lastYear; ; earlier--) {
    const shiftMs = startMs - Date.UTC(earlier, 0);
    if (shiftMs % WEEK_MS === 0 && isLeap(earlier) === isLeap(year)) return timeMs - shiftMs;
  }
}

function readZone(entry: string, { names, histories }: ZoneData): Zone {
  const [name = "", history] = entry.split("|");
  const [lastYear, stateList = "", transitions = ""] = histories[Number(history)]?.split("|") ?? [];
  const states = stateList.split(",").map((state) => {
    const fields = state.split(" ");
    return { offsetSeconds: Number(fields[0]), names: names[Number(fields[1])] ?? "" };
  });
  const at = (timeMs: number) => {
    const recordedMs = lastYear === "0" ? timeMs : intoRecordedYears(timeMs, Number(lastYear));
    const seconds = Math.floor(recordedMs / 1000) + EPOCH_SECONDS;
    let low = 0;
    for (let high = transitions.length / TRANSITION_DIGITS; high - low > 1;) {
      const middle = (low + high) >> 1;
      const start = middle * TRANSITION_DIGITS;
      if (parseInt(transitions.slice(start, start + TIME_DIGITS), 36) <= seconds) low = middle;
      else high = middle;
    }
    return states[parseInt(transitions.charAt(low * TRANSITION_DIGITS + TIME_DIGITS), 36)] as ZoneState;
  };
  return { name, at };
}

export function findZone(name = "UTC"): Zone {
  const key = String(name).toLowerCase();
  let zone = found.get(key);
  if (zone) return zone;
  if (!data) {
    throw new RangeError(
      `Cannot use the time zone ${name}, because the module has no zone data. Name the option timeZone in the source.`,
    );
  }
  const entry = data.zones[key];
  if (typeof entry !== "string") {
    throw new RangeError(`Invalid time zone specified: ${name}. Use an IANA name, such as Europe/Paris.`);
  }
  found.set(key, (zone = readZone(entry, data)));
  return zone;
}

/** Returns the name of a zone in a style of the option `timeZoneName`. */
export function zoneName({ offsetSeconds, names }: ZoneState, style: string): string {
  const isLong = style.startsWith("long");
  const name = style.endsWith("Offset") ? "" : names.split("|")[isLong ? 1 : 0];
  if (name) return name;
  const seconds = Math.abs(offsetSeconds);
  const digits = (value: number, width: number) => String(Math.floor(value)).padStart(width, "0");
  let text = `GMT${offsetSeconds < 0 ? "-" : "+"}${digits(seconds / 3600, isLong ? 2 : 1)}`;
  if (isLong || seconds % 3600 > 0) text += `:${digits((seconds / 60) % 60, 2)}`;
  return seconds % 60 > 0 ? `${text}:${digits(seconds % 60, 2)}` : text;
}
