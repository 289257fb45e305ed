// Generates src/guest/intl/zones.json. The offsets are those of the IANA database in the pinned moment-timezone, and the
// English names are those of the CLDR in Node.js.
import { writeFileSync } from "node:fs";

import moment from "../../../console/node_modules/moment-timezone/index.js";

import { EPOCH_SECONDS, intoRecordedYears, TIME_DIGITS, type ZoneData } from "../src/guest/intl/zone.js";

/** The time from which a zone has an offset, in seconds, and a pair of names. */
type Period = [startMs: number, offset: number, names: string];

const FIRST_MS = -EPOCH_SECONDS * 1000;
/** The rules of every zone repeat well before this year. */
const END_YEAR = 2200;
const END_MS = Date.UTC(END_YEAR, 0);
/** CLDR has no names before 1970, and can rename a zone while its offset stays the same. */
const NAME_SAMPLES = Array.from({ length: 70 }, (_, years) => Date.UTC(1970 + years, 0));

function canonicalName(timeZone: string): string {
  return new Intl.DateTimeFormat("en-US", { timeZone }).resolvedOptions().timeZone;
}

/** Returns a function that gives the short and long name. A name is empty if it is only the offset. */
function namer(timeZone: string): (timeMs: number, offset: number) => string {
  const formats = (["longOffset", "short", "long"] as const).map(
    (timeZoneName) => new Intl.DateTimeFormat("en-US", { timeZone, timeZoneName }),
  );
  return (timeMs, offset) => {
    const [known = "", ...names] = formats.map((format) => format.format(timeMs).replace(/^.*?, /, ""));
    const [hours = 0, minutes = 0, seconds = 0] = known.slice(4).split(":").map(Number);
    // If Node.js has older rules, its name denotes another offset.
    const isCurrent = (known[3] === "-" ? -1 : 1) * (hours * 3600 + minutes * 60 + seconds) === offset;
    return names.map((name) => (isCurrent && !/^GMT[+-]/.test(name) ? name : "")).join("|");
  };
}

function periodsOf(name: string): Period[] {
  const zone = moment.tz.zone(name);
  if (!zone) throw new Error(`moment-timezone has no zone ${name}.`);
  const namesAt = namer(name);
  const transitions = zone.untils.filter((time) => time < END_MS);
  const starts = [...new Set([FIRST_MS, ...NAME_SAMPLES, ...transitions])].sort((one, other) => one - other);
  const periods: Period[] = [];
  starts.forEach((start, position) => {
    const offset = Math.round(-60 * zone.utcOffset(start));
    const names = namesAt(start, offset);
    const last = periods.at(-1);
    if (last?.[1] !== offset || last[2] !== names) periods.push([start, offset, names]);
    let [low, high] = [start, (starts[position + 1] ?? END_MS) - 1000];
    if (namesAt(high, offset) === names) return;
    while (high - low > 1000) {
      const middle = Math.floor((low + high) / 2000) * 1000;
      if (namesAt(middle, offset) === names) low = middle;
      else high = middle;
    }
    periods.push([high, offset, namesAt(high, offset)]);
  });
  return periods;
}

/** Returns the first year after which every year repeats an earlier one, or 0 if the last period never ends. */
function lastYearOf(periods: Period[]): number {
  if (periods.every(([start]) => start < Date.UTC(END_YEAR - 1, 0))) return 0;
  const stateAt = (time: number) =>
    periods
      .findLast(([start]) => start <= time)
      ?.slice(1)
      .join();
  const edges = periods.flatMap(([start]) => [start - 1, start, Date.UTC(new Date(start).getUTCFullYear(), 0)]);
  for (let year = 2025; year < END_YEAR - 50; year++) {
    if (edges.every((time) => stateAt(time) === stateAt(intoRecordedYears(time, year)))) return year;
  }
  throw new Error("The rules of a zone do not repeat. Increase END_YEAR.");
}

/** Adds a value to a list unless it is present, and returns its position. */
function intern(list: string[], value: string): number {
  return list.includes(value) ? list.indexOf(value) : list.push(value) - 1;
}

function encodeHistory(periods: Period[], allNames: string[]): string {
  const lastYear = lastYearOf(periods);
  const states: string[] = [];
  const transitions = periods
    .filter(([start]) => lastYear === 0 || start < Date.UTC(lastYear + 1, 0))
    .map(([start, offset, names]) => {
      const time = (start / 1000 + EPOCH_SECONDS).toString(36).padStart(TIME_DIGITS, "0");
      return time + intern(states, `${offset} ${intern(allNames, names)}`).toString(36);
    });
  if (states.length > 36) throw new Error("A zone has more states than one digit can denote.");
  return [lastYear, states.join(), transitions.join("")].join("|");
}

const data: ZoneData = {
  iana: moment.tz.dataVersion,
  cldr: process.versions["cldr"] ?? "",
  zones: {},
  names: [],
  histories: [],
};
for (const name of moment.tz.names()) {
  const history = intern(data.histories, encodeHistory(periodsOf(name), data.names));
  data.zones[name.toLowerCase()] = `${canonicalName(name)}|${history}`;
}
writeFileSync(new URL("../src/guest/intl/zones.json", import.meta.url), `${JSON.stringify(data, null, 2)}\n`);
