// The optional parts of the SDK, compared with Node.js.
import assert from "node:assert/strict";
import { test } from "node:test";

import moment from "../../../console/node_modules/moment-timezone/index.js";
import { MemoryHost } from "seachange-sdk/testing";

import { bundle } from "../src/build/bundle.js";
import { featuresOf } from "../src/build/features.js";
import { findZone, provideZones } from "../src/guest/intl/zone.js";
import zones from "../src/guest/intl/zones.json" with { type: "json" };
import { inNode, LIBRARY_USES, withPackages } from "./dates.js";
import * as app from "./fixture/app.js";

const host = new MemoryHost({ project: import.meta.dirname, entry: "fixture/packages.ts" });
const evaluate = (code: string) => host.apply(app.evaluate, withPackages(code));
const agrees = (code: string) => assert.deepEqual({ [code]: evaluate(code) }, { [code]: inNode(code) });
const sameCldr = { skip: process.versions["cldr"] !== zones.cldr && `Node.js does not have CLDR ${zones.cldr}` };

function combinations(choices: Record<string, unknown[]>): object[] {
  return Object.entries(choices).reduce<object[]>(
    (all, [name, values]) =>
      all.flatMap((options) => [options, ...values.map((value) => ({ ...options, [name]: value }))]),
    [{}],
  );
}

test("offsets match the pinned database", () => {
  provideZones(zones);
  assert.equal(zones.iana, moment.tz.dataVersion);
  for (const name of moment.tz.names()) {
    const [{ untils, offsets }, zone] = [moment.tz.zone(name) ?? assert.fail(), findZone(name)];
    offsets.forEach((minutes, period) => {
      for (const time of [untils[period - 1] ?? -1e14, (untils[period] ?? 0) - 1].filter(Number.isFinite))
        if (zone.at(time).offsetSeconds !== Math.round(-60 * minutes)) assert.fail(`${name} at ${time}`);
    });
  }
});

test("every zone matches Node.js", sameCldr, () => {
  for (const zone of [...Intl.supportedValuesOf("timeZone"), "us/pacific", "Etc/GMT+5", "GMT"])
    agrees(`["long", "full"].map((timeStyle) => dateFormat("en", { timeZone: "${zone}", timeStyle }))
      .map((format) => [format.resolvedOptions(), [1e12, 1.705e12, 1.72e12].map(format.format)])`);
  for (const style of ["short", "long", "shortOffset", "longOffset"])
    agrees(`["Europe/London", "America/St_Johns"].map((timeZone) => [-1e14, -3e12, -1e12, 0, 4.12e12, 1e14]
      .map(dateFormat("en", { timeZone, era: "short", timeZoneName: "${style}" }).format))`);
});

test("date options match Node.js or throw", sameCldr, () => {
  const [numeric, named, styles] = [
    ["numeric", "2-digit"],
    ["long", "short", "narrow"],
    ["full", "long", "medium", "short"],
  ];
  const date = { weekday: named, era: named, year: numeric, month: [...numeric, ...named], day: numeric };
  const time = { hour: numeric, minute: numeric, second: numeric, fractionalSecondDigits: [2] };
  const clock = { hourCycle: ["h11", "h23"] };
  const [dates, times] = [
    combinations(date),
    combinations({ ...time, ...clock, timeZoneName: ["short", "longOffset"] }),
  ];
  const weekdays = combinations({ minute: ["numeric"], ...clock, timeZoneName: ["long"] }).map((options) => ({
    ...options,
    weekday: "long",
    hour: "numeric",
  }));
  const mixed = dates.map((options, position) => ({ ...options, ...times[(position * 101) % times.length] }));
  let supported = 0;
  for (const options of [
    ...dates,
    ...times,
    ...weekdays,
    ...mixed,
    ...combinations({ dateStyle: styles, timeStyle: styles, ...clock }),
  ]) {
    const code = `((format) => [format.format(1e12), format.resolvedOptions(),
      format.formatToParts(1704154023045).map((part) => ({ ...part, value: part.value.replace("\\u202f", " ") }))])
      (dateFormat("en-US", ${JSON.stringify(options)}))`;
    const result = evaluate(`(() => { try { return ${code} } catch (error) { return error.message } })()`);
    if (typeof result === "string") assert.match(result, /combination/);
    else assert.deepEqual([options, result], [options, inNode(code)]);
    supported += Number(typeof result !== "string");
  }
  agrees('dateFormat("en", { timeStyle: "short", hourCycle: "h24" }).format(0)');
  assert.ok(supported > 900, `${supported}`);
});

test("methods of Date add default fields", sameCldr, () => {
  for (const method of ["toLocaleString", "toLocaleDateString", "toLocaleTimeString"]) {
    const all = combinations({ month: ["long"], hour: ["numeric"], hour12: [false], timeZone: ["Asia/Tokyo"] });
    agrees(`${JSON.stringify(all)}.map((options) => [1e12, NaN].map((time) => new Date(time).${method}([], options)))`);
  }
  assert.equal(evaluate('new Date(0).toLocaleTimeString("en-US", { hour12: false })'), "00:00:00");
});

test("parts have a narrow space before AM", () => {
  assert.equal(evaluate('dateFormat("en", { hour: "numeric" }).formatToParts(0)[1].value'), "\u202f");
});

test("options can be getters of a class", () => {
  agrees(`["Asia/Tokyo", "America/Lima"].map((zone) => new Date(0).toLocaleDateString("en",
    new (class { get timeZone() { return zone } get month() { return "long" } })))`);
  agrees('(1.234).toLocaleString("en", new (class { get maximumFractionDigits() { return 1 } }))');
});

test("locale named default is English", () => {
  assert.equal(evaluate('new Date(0).toLocaleString("default", { month: "long" })'), "January");
  assert.throws(() => evaluate('dateFormat(["default", "de"])'), { name: "Trap" });
});

test("date libraries match Node.js", () => LIBRARY_USES.forEach(agrees));

test("decimal numbers match Node.js", () => {
  const digits = { minimumIntegerDigits: [4], minimumFractionDigits: [0], maximumFractionDigits: [0, 2, 20] };
  for (const options of [
    ...combinations({ ...digits, useGrouping: [false], signDisplay: ["always", "never"] }),
    { minimumFractionDigits: 5 },
  ])
    agrees(`[0, -0, 0.05, 1.005, -2.5, 999.9999, 1234567.891, 1e21, 5e-7, 2n ** 70n, NaN, -Infinity, null, Uint16Array.of(1000)]
      .toLocaleString("en-US", ${JSON.stringify(options)})`);
});

test("English collation matches Node.js", () => {
  agrees(`Array.from({ length: 95 }, (_, code) => String.fromCharCode(32 + code))
    .flatMap((letter) => [letter, letter + "B", letter + "a"]).sort((one, other) => compare(one, other, "en"))`);
  agrees('[compare("é", "ü"), "é".toLocaleUpperCase("fr")].map((result) => result < 0 || result)');
});

test("every English locale collates as in Node.js", () => {
  const words = `[...Array.from({ length: 95 }, (_, code) => String.fromCharCode(32 + code)), "", "\\t", "aB", "Ab", "ab",
    "a2", "A02", "a10", "a 1", "a1b", "a1.5", "00", "9".repeat(254), "1".repeat(255), "0" + "1".repeat(254) + "01"]`;
  const sorted = (locale: string, options?: object) =>
    agrees(`((order) => ${words}.sort(order).map((word, at, all) => [word, order(all[at - 1] ?? "", word)]))
      ((one, other) => compare(one, other, "${locale}", ${JSON.stringify(options)}))`);
  const tags = `GB au 001 Latn-IN Dsrt GB-oxendict US-POSIX 840-posix US-u-va-posix GB-posix Latn-US-posix u-va-posix u-kn u-kn-false
    GB-u-attr-kf-upper-kn-true u-kf-lower u-kn-false-kn US-posix-u-kn-kf-upper u-co-search u-co-emoji u-co-eor u-hc-h23
    u-kf u-kn-maybe u-ka-shifted u-ks-level1 x-u-kn a-kn-u-ca-buddhist t-da`;
  for (const tag of tags.split(/\s+/)) sorted(`en-${tag}`);
  for (const options of combinations({ numeric: [true, false], caseFirst: ["upper", "false"] }))
    for (const locale of ["en-GB", "en-u-kn-kf-upper"]) sorted(locale, options);
});

test("numbers in English regions match Node.js or throw", sameCldr, () => {
  const letters = [..."ABCDEFGHIJKLMNOPQRSTUVWXYZ"];
  const regions = [...letters.flatMap((first) => letters.map((second) => first + second)), "001", "150"];
  const results = evaluate(`${JSON.stringify(regions)}.map((region) => {
    try { return (-1234567.5).toLocaleString("en-" + region) } catch { return null } })`);
  const written = regions.map((region) => (-1234567.5).toLocaleString(`en-${region}`));
  assert.deepEqual(
    results,
    written.map((text) => (text === "-1,234,567.5" ? text : null)),
  );
});

test("unsupported locales and options throw", () => {
  for (const [code, message] of [
    ['new Date().toLocaleDateString("en-GB")', /locale en-GB/],
    ['dateFormat("en-US-u-hc-h23")', /locale/],
    ['dateFormat("en", { timeZone: "constructor" })', /Invalid time zone/],
    ['dateFormat("en", { calendar: "hebrew" })', /calendar/],
    ['dateFormat("en", { timeZoneName: "longGeneric" })', /timeZoneName/],
    ['(1).toLocaleString("en-US", { style: "currency", currency: "USD" })', /currency/],
    ['[1n].toLocaleString("de")', /locale de/],
    ['compare("a", "A", undefined, { sensitivity: "base" })', /sensitivity/],
    ['compare("aa", "z", "da")', /locale da/],
    ['compare("a", "b", "en_GB")', /locale en_GB/],
    ['compare("a", "B", "en-US-posix-u-co-eor")', /locale/],
    ['compare("a", "B", "en-US-x-lvariant-posix")', /locale/],
    ['compare("1\\u0662", "2", "en-u-kn")', /ASCII/],
    ['compare("ä", "z", "en")', /ASCII/],
    ['compare("\\u212a", "k", "en")', /ASCII/],
    ['"i".toLocaleUpperCase("tr")', /locale tr/],
    ["collator()", /Intl.Collator/],
    ['DateTime.now().setLocale("de").toFormat("LLLL")', /locale de/],
  ] as const) {
    assert.throws(() => evaluate(code), { name: "Trap", message }, code);
  }
});

test("packages that test for Intl keep their fallback", () => assert.equal(evaluate("guarded()"), "fallback"));

test("URLSearchParams matches Node.js", () => {
  for (const source of ['"?b=1+2&a=%C3%A9%ff%2&&c&b==3"', `{ a: "é !'()~*&", b: 1 }`, 'new Map([["b", "\\ud800"]])'])
    agrees(`((all) => [[...all], all.get("b"), all.get("x"), all.getAll("b"), all.has("b", "1"), all.size,
      (all.append("A", 1), all.set("b", 2), all.set("d", ""), all.delete("c"), all.sort(), String(all)),
      [...all.keys(), ...all.values()]])(parameters(${source}))`);
});

test("URLSearchParams rejects a string as a pair", () => {
  assert.throws(() => evaluate('parameters(["id", "42"])'), { message: /TypeError/ });
});

test("modules contain only the parts that they name", () => {
  assert.deepEqual(featuresOf(bundle(import.meta.dirname, "fixture/shop.ts").script), []);
  assert.deepEqual(featuresOf("date.toLocaleDateString()"), ["intl/dates.ts"]);
});
