// Intl.NumberFormat and the toLocaleString methods of numbers and arrays, for decimal numbers in en-US.
import { provideFormat } from "./namespace.js";
import { preferredLocale, readOptions, resolveLocale, unsupported, type Locales } from "./options.js";

type Options = Intl.NumberFormatOptions;

const COUNTS = Array.from({ length: 21 }, (_, count) => count);
const SUPPORTED = {
  minimumIntegerDigits: COUNTS.map((count) => count + 1),
  minimumFractionDigits: COUNTS,
  maximumFractionDigits: COUNTS,
  useGrouping: [true, false, "auto", "always"],
  signDisplay: ["auto", "always", "never"],
  style: ["decimal"],
  notation: ["standard"],
  numberingSystem: ["latn"],
  localeMatcher: ["best fit", "lookup"],
  roundingMode: ["halfExpand"],
  roundingPriority: ["auto"],
  roundingIncrement: [1],
  trailingZeroDisplay: ["auto"],
  minimumSignificantDigits: [],
  maximumSignificantDigits: [],
  compactDisplay: [],
  currency: [],
  currencyDisplay: [],
  currencySign: [],
  unit: [],
  unitDisplay: [],
};

/** The English locales that write numbers as en-US does. The excluded regions have other separators or groups in CLDR. */
const SAME_NOTATION =
  /^en-(?!AT|BE|CH|CZ|DD|DE|DK|EE|ES|FI|FR|FX|GE|HU|ID|IN|IT|LT|LV|NL|NO|PL|PT|RO|SE|SI|SK|UA|ZA)([a-z]{2}|001|150)$/i;

/** Returns the digits of `magnitude` × 10^`places`. Unlike `toFixed`, it rounds the decimal and not the binary value. */
function scale(magnitude: number | bigint, places: number): string {
  if (Number.isSafeInteger(magnitude)) return `${magnitude}${"0".repeat(places)}`;
  const [mantissa = "", exponent = "0"] = String(magnitude).split("e");
  const [whole = "", fraction = ""] = mantissa.split(".");
  const shift = places + Number(exponent) - fraction.length;
  if (shift >= 0) return whole + fraction + "0".repeat(shift);
  const divisor = 10n ** BigInt(-shift);
  return String((BigInt(whole + fraction) + divisor / 2n) / divisor);
}

class NumberFormat {
  readonly #options;

  constructor(locales?: Locales, options: Options = {}) {
    const {
      minimumIntegerDigits = 1,
      minimumFractionDigits = 0,
      maximumFractionDigits = Math.max(3, minimumFractionDigits),
      useGrouping = "auto",
      signDisplay = "auto",
    } = readOptions(options, SUPPORTED);
    if (maximumFractionDigits < minimumFractionDigits)
      throw new RangeError("maximumFractionDigits is less than the minimum.");
    this.#options = {
      locale: resolveLocale(locales),
      minimumIntegerDigits,
      minimumFractionDigits,
      maximumFractionDigits,
      useGrouping,
      signDisplay,
    };
  }

  get format(): (value: number | bigint) => string {
    return (value) => {
      if (typeof value !== "number" && typeof value !== "bigint") {
        unsupported(`Formatting a value of type ${typeof value}`, "Pass a number or a bigint.");
      }
      const { signDisplay } = this.#options;
      const isNegative = value < 0 || Object.is(value, -0);
      const sign = signDisplay === "never" ? "" : isNegative ? "-" : signDisplay === "always" ? "+" : "";
      return sign + this.#write(isNegative ? -value : value);
    };
  }

  #write(magnitude: number | bigint): string {
    if (typeof magnitude === "number" && !Number.isFinite(magnitude)) return magnitude > 0 ? "∞" : "NaN";
    const { minimumIntegerDigits, minimumFractionDigits, maximumFractionDigits, useGrouping } = this.#options;
    const digits = scale(magnitude, maximumFractionDigits).padStart(minimumIntegerDigits + maximumFractionDigits, "0");
    const point = digits.length - maximumFractionDigits;
    let whole = digits.slice(0, point);
    if (useGrouping) for (let at = point - 3; at > 0; at -= 3) whole = `${whole.slice(0, at)},${whole.slice(at)}`;
    let end = digits.length;
    while (end > point + minimumFractionDigits && digits[end - 1] === "0") end--;
    return end > point ? `${whole}.${digits.slice(point, end)}` : whole;
  }

  formatToParts(): never {
    unsupported("Splitting a number into parts", "Use format.");
  }

  formatRange(): never {
    unsupported("Formatting a range", "Format each number separately.");
  }

  formatRangeToParts(): never {
    this.formatRange();
  }

  resolvedOptions(): object {
    return { ...this.#options, numberingSystem: "latn", style: "decimal", notation: "standard" };
  }
}

const formatDefault = new NumberFormat().format;

function formatNumber(this: number | bigint, locales?: Locales, options?: Options): string {
  const isDefault = locales === undefined || locales === "en-US" || SAME_NOTATION.test(preferredLocale(locales));
  if (isDefault && options === undefined) return formatDefault(this.valueOf());
  return new NumberFormat(isDefault ? undefined : locales, options).format(this.valueOf());
}

/** Passes the locales and options on to each element, which QuickJS does not. */
function formatElements(this: ArrayLike<number | undefined>, locales?: Locales, options?: Options): string {
  return Array.from(this, (element) => element?.toLocaleString(locales, options)).join();
}

provideFormat("NumberFormat", NumberFormat);
for (const [prototype, value] of [
  [Number.prototype, formatNumber],
  [BigInt.prototype, formatNumber],
  [Array.prototype, formatElements],
  [Object.getPrototypeOf(Uint8Array.prototype) as object, formatElements],
]) {
  Object.defineProperty(prototype, "toLocaleString", { value, writable: true, configurable: true });
}
