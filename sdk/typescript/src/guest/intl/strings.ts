// The locale-sensitive methods of strings, whose locales and options QuickJS would ignore.
import { COLLATION, native } from "../../native.js";
import { preferredLocale, readOptions, unsupported, type Locales } from "./options.js";
import { parseEnglish } from "./tag.js";

const SUPPORTED = {
  usage: ["sort"],
  sensitivity: ["variant"],
  numeric: [false, true],
  ignorePunctuation: [false],
  caseFirst: ["false", "lower", "upper"],
  collation: ["default"],
  localeMatcher: ["best fit", "lookup"],
};
/** The languages that have their own rules for upper and lower case. */
const SPECIAL_CASING = /^(az|el|hy|lt|tr)\b/i;

// eslint-disable-next-line @typescript-eslint/unbound-method -- It is called with a receiver.
const compareCodePoints = String.prototype.localeCompare;
const { collate } = native;

/** The flags of each locale that has been used. Parsing a tag costs more than comparing two strings. */
const flagsByLocale = new Map<Locales, number>([
  ["en", 0],
  ["en-US", 0],
]);

/** Returns the collation flags of a locale. As in ECMA-402, keywords such as `ks` and invalid values have no effect. */
function parseFlags(locale: string): number {
  const refuse = () => unsupported(`Collation in the locale ${locale}`, "Use an English locale, such as en-US.");
  const { script, region, variants, keywords, privateUse } = parseEnglish(locale) ?? refuse();
  const isAmerican = !script && (region === "us" || region === "840");
  const allVariants = keywords.has("va") ? [...variants, keywords.get("va")] : variants;
  const isPosix = isAmerican && allVariants.includes("posix");
  // ICU applies POSIX to only some of these tags, and reads further variants from a private subtag.
  const hasMore = allVariants.length > 1 || keywords.has("co") || /-va-.*-va-/i.test(locale);
  if ((isPosix && hasMore) || privateUse.includes("lvariant")) refuse();
  return (
    (["", "true", "yes"].includes(keywords.get("kn") ?? "false") ? COLLATION.numeric : 0) |
    (keywords.get("kf") === "upper" ? COLLATION.upperFirst : 0) |
    (isPosix ? COLLATION.posix : 0)
  );
}

function flagsOf(locales: Locales): number {
  const locale = locales === "default" ? "en" : preferredLocale(locales);
  const flags = flagsByLocale.get(locale) ?? parseFlags(locale);
  flagsByLocale.set(locale, flags);
  return flags;
}

/** Returns the flags with the options, which take precedence over the locale's keywords. */
function withOptions(flags: number, options: Intl.CollatorOptions): number {
  const { numeric, caseFirst } = readOptions(options, SUPPORTED);
  if (numeric !== undefined) flags = numeric ? flags | COLLATION.numeric : flags & ~COLLATION.numeric;
  if (caseFirst === undefined) return flags;
  return caseFirst === "upper" ? flags | COLLATION.upperFirst : flags & ~COLLATION.upperFirst;
}

function checkCasing(locales: Locales): void {
  const locale = preferredLocale(locales);
  if (SPECIAL_CASING.test(locale)) unsupported(`Case conversion in the locale ${locale}`, "Omit the locale.");
}

Object.assign(String.prototype, {
  localeCompare(this: string, other: string, locales?: Locales, options?: object): number {
    // Existing applications rely on this order, which is defined for all strings.
    if (locales === undefined && options === undefined) return compareCodePoints.call(this, other);
    const flags = flagsByLocale.get(locales) ?? flagsOf(locales);
    return (
      collate(this, other, options ? withOptions(flags, options) : flags) ??
      unsupported("Collation beyond printable ASCII", "Omit the locale and options to compare code points.")
    );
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
