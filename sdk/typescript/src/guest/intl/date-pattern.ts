// Chooses the en-US pattern for the options of a DateTimeFormat.
import { unsupported } from "./options.js";

export type Options = Intl.DateTimeFormatOptions;

/** The fields, by their letters in a pattern. */
export const FIELDS: Record<string, Intl.DateTimeFormatPartTypes> = {
  E: "weekday",
  G: "era",
  y: "year",
  M: "month",
  d: "day",
  H: "hour",
  m: "minute",
  s: "second",
  S: "fractionalSecond",
  p: "dayPeriod",
  z: "timeZoneName",
};

/** The patterns for each set of fields: with a numeric month or none, and with the name of the month. */
const DATES: Record<string, string[]> = {
  "": [""],
  E: ["E"],
  y: ["y"],
  d: ["d"],
  Ed: ["d E"],
  Gy: ["y G"],
  M: ["M", "M"],
  Md: ["M/d", "M d"],
  EMd: ["E, M/d", "E, M d"],
  yM: ["M/y", "M y"],
  yMd: ["M/d/y", "M d, y"],
  EyMd: ["E, M/d/y", "E, M d, y"],
  GyM: ["M/y G", "M y G"],
  GyMd: ["M/d/y G", "M d, y G"],
  EGyMd: ["E, M/d/y G", "E, M d, y G"],
};
const TIMES: Record<string, string> = {
  "": "",
  H: "H",
  m: "m",
  s: "s",
  S: "S",
  Hm: "H:m",
  ms: "m:s",
  Hms: "H:m:s",
  msS: "m:s.S",
  HmsS: "H:m:s.S",
};

const DATE: Options = { year: "numeric", month: "numeric", day: "numeric" };
const TIME: Options = { hour: "numeric", minute: "numeric", second: "numeric" };
const DATE_STYLES: Record<string, Options> = {
  full: { ...DATE, month: "long", weekday: "long" },
  long: { ...DATE, month: "long" },
  medium: { ...DATE, month: "short" },
  short: { ...DATE, year: "2-digit" },
};
const TIME_STYLES: Record<string, Options> = {
  full: { ...TIME, timeZoneName: "long" },
  long: { ...TIME, timeZoneName: "short" },
  medium: TIME,
  short: { hour: "numeric", minute: "numeric" },
};

/** The fields that a method of `Date` shows by default. It is `undefined` for `Intl.DateTimeFormat`. */
export type Defaults = "date" | "time" | "all" | undefined;

/** Replaces styles with fields, and adds the default fields. */
function expand(options: Options, defaults: Defaults): Options {
  const { dateStyle = "", timeStyle = "" } = options;
  const hasDate = options.weekday ?? options.year ?? options.month ?? options.day;
  const hasTime = options.hour ?? options.minute ?? options.second ?? options.fractionalSecondDigits;
  if (dateStyle || timeStyle) {
    if (hasDate ?? hasTime ?? options.era ?? options.timeZoneName) {
      throw new TypeError("dateStyle and timeStyle cannot be combined with options for single fields.");
    }
    if ((defaults === "date" && timeStyle) || (defaults === "time" && dateStyle)) {
      throw new TypeError(`This method accepts only ${defaults}Style. Use toLocaleString.`);
    }
    return { ...DATE_STYLES[dateStyle], ...TIME_STYLES[timeStyle] };
  }
  if ((hasDate && defaults !== "time") || (hasTime && defaults !== "date")) return { ...options };
  return { ...options, ...(defaults !== "time" && DATE), ...((defaults === "time" || defaults === "all") && TIME) };
}

/** Returns a pattern, and the options with which its fields are written. */
export function choosePattern(
  { hour12, hourCycle = "h12", ...options }: Options,
  defaults: Defaults,
): { pattern: string; fields: Options } {
  const fields = expand(options, defaults);
  const { weekday, era, year, month, day, hour, minute, second, fractionalSecondDigits, timeZoneName } = fields;
  const dateFields = [weekday && "E", era && "G", year && "y", month && "M", day && "d"].join("");
  const timeFields = [hour && "H", minute && "m", second && "s", fractionalSecondDigits && "S"].join("");
  const date = DATES[dateFields]?.[month === "long" || month === "short" || month === "narrow" ? 1 : 0];
  let time = TIMES[timeFields];
  if (date === undefined || time === undefined || (time && !hour && (date || timeZoneName))) {
    const names = [...dateFields, ...timeFields].map((letter) => FIELDS[letter]);
    unsupported(`This combination of ${names.join(", ")}`, "Add the missing fields, or format them separately.");
  }
  if (minute) fields.minute = hour || second ? "2-digit" : "numeric";
  if (second) fields.second = minute ? "2-digit" : "numeric";
  if (hour) {
    fields.hourCycle = hour12 === undefined ? hourCycle : hour12 ? "h12" : "h23";
    fields.hour12 = fields.hourCycle === "h11" || fields.hourCycle === "h12";
    if (fields.hour12) time += "\u202fp";
    else fields.hour = "2-digit";
  }
  const followsWeekday = date === "E" && time !== "H" && !timeZoneName && !fractionalSecondDigits;
  if (timeZoneName) time += time ? " z" : "z";
  const separator = month === "long" ? " at " : followsWeekday ? " " : ", ";
  return { pattern: date && time ? date + separator + time : date + time, fields };
}
