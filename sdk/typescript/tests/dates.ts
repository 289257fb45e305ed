// Uses of date libraries whose results must be the same in a module and in Node.js.
import "./fixture/packages.js";

process.env["TZ"] = "UTC";

export const withPackages = (code: string) => `(() => { with (packages) return ${code} })()`;

export function inNode(code: string): unknown {
  return new Function(`return ${withPackages(code)}`)();
}

const USES = [
  "new Date(time).toLocaleString('en-US', { timeZone: zone })",
  "DateTime.fromMillis(time, { zone }).plus({ days: 1 }).startOf('day').toISO()",
  "DateTime.fromISO('2024-03-10T02:30', { zone }).toFormat('cccc d LLLL yyyy h:mm a ZZ ZZZZ')",
  "DateTime.fromMillis(time, { zone }).toLocaleString(DateTime.DATETIME_FULL).replace('\\u202f', ' ')",
  "DateTime.fromFormat('3 November 2024 4:30', 'd MMMM yyyy H:mm', { zone }).diff(DateTime.fromMillis(time)).toFormat('d hh:mm')",
  "[new TZDate(time, zone).toISOString(), new TZDate(2024, 2, 10, 2, 30, zone).getTime(), tzName(zone, new Date(time))]",
  "[dayjs(time).tz(zone).format(), dayjs(time).tz(zone).startOf('day').format(), dayjs.tz('2024-11-03 01:30', zone).hour()]",
  "CronExpressionParser.parse('30 2 * * *', { currentDate: new Date(time), tz: zone }).next().toISOString()",
  "CronExpressionParser.parse('0 9 * * 1', { currentDate: new Date(time), tz: zone }).next().toISOString()",
];

/** The times are near a transition, at midnight and at noon. */
export const LIBRARY_USES = [
  ["America/New_York", "2024-03-10T05:30Z"],
  ["Australia/Lord_Howe", "2024-04-06T01:15Z"],
  ["Asia/Kathmandu", "2024-12-31T20:00Z"],
  ["UTC", "2024-02-29T00:00Z"],
].flatMap(([zone, time]) => USES.map((use) => `((zone, time) => ${use})("${zone}", Date.parse("${time}"))`));
