// The locale-sensitive methods of strings, whose locales and options QuickJS would ignore.
import { preferredLocale, readOptions, resolveLocale, unsupported, type Locales } from "./options.js";

const SUPPORTED = {
  usage: ["sort"],
  sensitivity: ["variant"],
  numeric: [false],
  ignorePunctuation: [false],
  caseFirst: ["false"],
  collation: ["default"],
  localeMatcher: ["best fit", "lookup"],
};
/** ASCII in the order of the Unicode collation algorithm. */
const ORDER = "\t\n\v\f\r _-,;:!?.'\"()[]{}@*/\\&#%`^+<=>|~$0123456789abcdefghijklmnopqrstuvwxyz";
/** The languages that have their own rules for upper and lower case. */
const SPECIAL_CASING = /^(az|el|hy|lt|tr)\b/i;

// eslint-disable-next-line @typescript-eslint/unbound-method -- It is called with a receiver.
const compareCodePoints = String.prototype.localeCompare;

function rank(character: string | undefined): number {
  if (character === undefined) return -1;
  const position = ORDER.indexOf(character.toLowerCase());
  // The lower case of the Kelvin sign is in ASCII.
  if (position < 0 || character > "~")
    unsupported("Collation beyond printable ASCII", "Omit the locale and options to compare code points.");
  return position;
}

function collate(one: string, other: string): number {
  let caseOrder = 0;
  for (let at = 0; at < one.length || at < other.length; at++) {
    if (one[at] === other[at]) continue;
    const order = rank(one[at]) - rank(other[at]);
    if (order !== 0) return Math.sign(order);
    // Lower case sorts first, but only if nothing else differs.
    caseOrder ||= Math.sign(other.charCodeAt(at) - one.charCodeAt(at));
  }
  return caseOrder;
}

function checkCasing(locales: Locales): void {
  const locale = preferredLocale(locales);
  if (SPECIAL_CASING.test(locale)) unsupported(`Case conversion in the locale ${locale}`, "Omit the locale.");
}

Object.assign(String.prototype, {
  localeCompare(this: string, other: string, locales?: Locales, options?: object): number {
    // Existing applications rely on this order, which is defined for all strings.
    if (locales === undefined && options === undefined) return compareCodePoints.call(this, other);
    resolveLocale(locales);
    if (options) readOptions(options, SUPPORTED);
    return collate(String(this), String(other));
  },
  toLocaleLowerCase(this: string, locales?: Locales): string {
    checkCasing(locales);
    return String(this).toLowerCase();
  },
  toLocaleUpperCase(this: string, locales?: Locales): string {
    checkCasing(locales);
    return String(this).toUpperCase();
  },
});
