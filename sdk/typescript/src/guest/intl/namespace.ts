// The object to which the build redirects the members of `Intl`. See build/features.ts.
import { supportedLocalesOf, unsupported, type Locales } from "./options.js";

const members: Record<string, unknown> = {};

export function provideFormat(name: string, format: new (locales?: Locales, options?: object) => object): void {
  // The standard's formats can also be called without `new`.
  members[name] = new Proxy(Object.assign(format, { supportedLocalesOf }), {
    apply: (_, __, parameters: [Locales?, object?]) => new format(...parameters),
  });
}

Object.defineProperty(globalThis, "seachangeIntl", {
  value: new Proxy(members, {
    get: (_, name: string) =>
      members[name] ?? unsupported(`Intl.${name}`, "Only DateTimeFormat and NumberFormat are available."),
  }),
});
