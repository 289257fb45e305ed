// Intl.DateTimeFormat and the toLocale methods of Date, for en-US.
import { choosePattern, FIELDS, type Defaults, type Options } from "./date-pattern.js";
import { provideFormat } from "./namespace.js";
import { isPlain, readOptions, resolveLocale, unsupported, type Locales } from "./options.js";
import { findZone, zoneName, type Zone, type ZoneState } from "./zone.js";

const NUMERIC = ["numeric", "2-digit"];
const NAMED = ["long", "short", "narrow"];
const STYLES = ["full", "long", "medium", "short"];
const SUPPORTED = {
  weekday: NAMED,
  era: NAMED,
  year: NUMERIC,
  month: [...NUMERIC, ...NAMED],
  day: NUMERIC,
  dayPeriod: [],
  hour: NUMERIC,
  minute: NUMERIC,
  second: NUMERIC,
  fractionalSecondDigits: [1, 2, 3],
  timeZoneName: ["short", "long", "shortOffset", "longOffset"],
  hour12: [true, false],
  hourCycle: ["h11", "h12", "h23", "h24"],
  dateStyle: STYLES,
  timeStyle: STYLES,
  calendar: ["gregory"],
  numberingSystem: ["latn"],
  formatMatcher: ["best fit"],
  localeMatcher: ["best fit", "lookup"],
};

const MONTHS = "January February March April May June July August September October November December".split(" ");
const WEEKDAYS = "Sunday Monday Tuesday Wednesday Thursday Friday Saturday".split(" ");

function digits(value: number, style: string | undefined): string {
  return style === "2-digit" ? `${value % 100 < 10 ? "0" : ""}${value % 100}` : `${value}`;
}

function abbreviate(name = "", style: string | undefined): string {
  return style === "long" ? name : name.slice(0, style === "short" ? 3 : 1);
}

/** Returns the text of a field. The UTC fields of `local` are the time in the zone. */
function writeField(type: Intl.DateTimeFormatPartTypes, fields: Options, local: Date, state: ZoneState): string {
  switch (type) {
    case "year": {
      const year = local.getUTCFullYear();
      return digits(year > 0 ? year : 1 - year, fields.year);
    }
    case "month":
      return fields.month === "numeric" || fields.month === "2-digit"
        ? digits(local.getUTCMonth() + 1, fields.month)
        : abbreviate(MONTHS[local.getUTCMonth()], fields.month);
    case "day":
      return digits(local.getUTCDate(), fields.day);
    case "hour": {
      const cycle = fields.hour12 ? 12 : 24;
      const startsAtZero = fields.hourCycle === "h11" || fields.hourCycle === "h23";
      return digits(local.getUTCHours() % cycle || (startsAtZero ? 0 : cycle), fields.hour);
    }
    case "minute":
      return digits(local.getUTCMinutes(), fields.minute);
    case "second":
      return digits(local.getUTCSeconds(), fields.second);
    case "era":
      if (fields.era === "long") return local.getUTCFullYear() > 0 ? "Anno Domini" : "Before Christ";
      return abbreviate(local.getUTCFullYear() > 0 ? "AD" : "BC", fields.era);
    case "weekday":
      return abbreviate(WEEKDAYS[local.getUTCDay()], fields.weekday);
    case "dayPeriod":
      return local.getUTCHours() < 12 ? "AM" : "PM";
    case "fractionalSecond":
      return `${local.getUTCMilliseconds()}`.padStart(3, "0").slice(0, fields.fractionalSecondDigits);
    default:
      return zoneName(state, fields.timeZoneName ?? "short");
  }
}

class DateTimeFormat {
  readonly #locale: string;
  readonly #zone: Zone;
  readonly #options: Options;
  readonly #fields: Options;
  /** The parts of the result. Only literals have their value. */
  readonly #parts: Intl.DateTimeFormatPart[] = [];

  constructor(locales?: Locales, options: Options = {}, defaults?: Defaults) {
    this.#locale = resolveLocale(locales);
    this.#zone = findZone(options.timeZone);
    this.#options = readOptions(options, SUPPORTED);
    const { pattern, fields } = choosePattern(this.#options, defaults);
    this.#fields = fields;
    let last: Intl.DateTimeFormatPart | undefined;
    for (const value of pattern) {
      const type = FIELDS[value] ?? "literal";
      if (last?.type === type) last.value += value;
      else this.#parts.push((last = { type, value }));
    }
  }

  /** As in every released SDK, only `formatToParts` has a narrow space before AM and PM. */
  get format(): (date?: Date | number) => string {
    return (date) =>
      this.formatToParts(date).reduce((text, { value }) => text + (value === "\u202f" ? " " : value), "");
  }

  formatToParts(date: Date | number = Date.now()): Intl.DateTimeFormatPart[] {
    const local = new Date(Number(date));
    const timeMs = local.getTime();
    if (Number.isNaN(timeMs)) throw new RangeError("Invalid time value");
    const state = this.#zone.at(timeMs);
    if (Number.isNaN(local.setTime(timeMs + 1000 * state.offsetSeconds))) throw new RangeError("Invalid time value");
    return this.#parts.map(({ type, value }) => ({
      type,
      value: type === "literal" ? value : writeField(type, this.#fields, local, state),
    }));
  }

  formatRange(): never {
    unsupported("Formatting a range", "Format each date separately.");
  }

  formatRangeToParts(): never {
    this.formatRange();
  }

  resolvedOptions(): object {
    const { dateStyle, timeStyle } = this.#options;
    const { hourCycle, hour12 } = this.#fields;
    const fields = dateStyle || timeStyle ? { hourCycle, hour12, dateStyle, timeStyle } : this.#fields;
    return {
      locale: this.#locale,
      calendar: "gregory",
      numberingSystem: "latn",
      timeZone: this.#zone.name,
      ...readOptions({ ...fields, formatMatcher: undefined, localeMatcher: undefined }, SUPPORTED),
    };
  }
}

function dateMethod(defaults: Defaults) {
  // Creating a format costs more than using it.
  const formats = new Map<string, DateTimeFormat>();
  return function (this: Date, locales?: Locales, options: Options = {}): string {
    const timeMs = Date.prototype.getTime.call(this);
    if (Number.isNaN(timeMs)) return "Invalid Date";
    if (!isPlain(options)) return new DateTimeFormat(locales, options, defaults).format(timeMs);
    let key = resolveLocale(locales);
    for (const name in options) key += `|${name}=${String(options[name as keyof Options])}`;
    let format = formats.get(key);
    if (!format) formats.set(key, (format = new DateTimeFormat(locales, options, defaults)));
    return format.format(timeMs);
  };
}

provideFormat("DateTimeFormat", DateTimeFormat);
Object.assign(Date.prototype, {
  toLocaleString: dateMethod("all"),
  toLocaleDateString: dateMethod("date"),
  toLocaleTimeString: dateMethod("time"),
});
