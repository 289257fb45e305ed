// Validates the locales and options of the locale-sensitive functions.

export type Locales = string | readonly string[] | undefined;

const ENGLISH = /^en(-US)?(-u(-ca-gregory|-nu-latn)+)?$/i;

export function unsupported(what: string, remedy: string): never {
  throw new RangeError(`${what} is not supported in a Seachange application. ${remedy}`);
}

export function preferredLocale(locales: Locales): string {
  return (typeof locales === "string" ? locales : locales?.[0]) ?? "en-US";
}

/** Returns the preferred locale, or throws if it is not supported. Node.js would not fall back to a later one either. */
export function resolveLocale(locales: Locales): string {
  const locale = preferredLocale(locales);
  if (locale === "en-US") return locale;
  // No language has the tag "default", so it is a common way to request the default locale.
  if (locales === "default") return "en-US";
  if (!ENGLISH.test(locale)) unsupported(`The locale ${locale}`, "Use en-US, or leave localization to the client.");
  return locale.toLowerCase().replace("-us", "-US");
}

export function supportedLocalesOf(locales: Locales = []): string[] {
  return [locales]
    .flat()
    .filter((locale) => ENGLISH.test(locale))
    .map(resolveLocale);
}

/** Returns false for an instance of a class, whose getters a `for` loop would not find. */
export function isPlain(options: object): boolean {
  return Object.getPrototypeOf(options) === Object.prototype;
}

/**
 * Returns the defined options, or throws if one has a value that is not listed. `supported` must name every standard
 * option. Other properties have no meaning in the standard, and libraries pass their own.
 */
export function readOptions<T extends object>(options: T, supported: Record<string, readonly unknown[]>): T {
  const read: Record<string, unknown> = {};
  for (const name in isPlain(options) ? options : supported) {
    const value = options[name as keyof T];
    const values = supported[name];
    if (value === undefined || !Array.isArray(values)) continue;
    if (!values.includes(value)) {
      unsupported(
        `The option ${name}: ${String(value)}`,
        values.length > 0 ? `Use one of: ${values.join(", ")}.` : "Omit it.",
      );
    }
    read[name] = value;
  }
  return read as T;
}
