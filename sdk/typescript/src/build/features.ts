// The parts of src/guest that a module contains only if its code names them, because every call resets the whole heap.

const INTL_MEMBERS = [
  ...["Collator", "DateTimeFormat", "DisplayNames", "DurationFormat", "ListFormat", "Locale", "NumberFormat"],
  ...["PluralRules", "RelativeTimeFormat", "Segmenter", "getCanonicalLocales", "supportedValuesOf"],
];

/**
 * The expressions that the bundler replaces. `Intl` itself stays undefined, because a package that finds it assumes
 * that it is complete, and no longer uses its own fallback.
 */
export const INTL_REPLACEMENTS = Object.fromEntries(
  INTL_MEMBERS.map((name) => [`Intl.${name}`, `seachangeIntl.${name}`]),
);

const DATES = /\b(seachangeIntl\.DateTimeFormat|toLocale(Date|Time)?String)\b/;

/** The patterns that must all occur in a script, by the file that it then needs. */
const FEATURES = {
  "intl/namespace.ts": [/\bseachangeIntl\./],
  "intl/dates.ts": [DATES],
  "intl/zone-data.ts": [DATES, /\b(timeZone|DateTimeFormat)\b/],
  "intl/numbers.ts": [/\b(seachangeIntl\.NumberFormat|toLocaleString)\b/],
  "intl/strings.ts": [/\b(localeCompare|toLocale(Lower|Upper)Case)\b/],
  "search-params.ts": [/\bnew URLSearchParams\b/],
};

/** Returns the files in src/guest that a bundled script needs. */
export function featuresOf(script: string): string[] {
  return Object.entries(FEATURES)
    .filter(([, patterns]) => patterns.every((pattern) => pattern.test(script)))
    .map(([file]) => file);
}
