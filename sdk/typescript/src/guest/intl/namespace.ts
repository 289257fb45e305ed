// The object to which the build redirects the members of `Intl`. See build/features.ts.
import { supportedLocalesOf, unsupported, type Locales } from "./options.js";

const members: Record<string, unknown> = {};

export function provideFormat(name: string, format: new (locales?: Locales, options?: object) => object): void {
  // The standard's formats can also be called without `new`.
  members[name] = new Proxy(Object.assign(format, { supportedLocalesOf }), {
    apply: (_, __, parameters: [Locales?, object?]) => new format(...parameters),
  });
}

/** Returns the `Intl` that the application has installed, if any. */
function polyfill(): typeof members | undefined {
  return Reflect.get(globalThis, "Intl");
}

Object.defineProperty(globalThis, "seachangeIntl", {
  value: new Proxy(members, {
    get(_, name: string) {
      const installed = polyfill();
      // A polyfill tests whether a member is missing before it adds its own.
      if (installed) return installed[name] ?? members[name];
      return members[name] ?? unsupported(`Intl.${name}`, "Only DateTimeFormat and NumberFormat are available.");
    },
    set: (_, name, value) => Reflect.set(polyfill() ?? members, name, value),
  }),
});
