// Schedules one distant timer for each id.
import { application, command, s, table } from "seachange-sdk";

const DELAY_MS = 1e9;

const latest = table("latest", s.number());
const ring = command("ring", { payload: s.string(), run() {} });
const schedule = command("import", {
  payload: s.array(s.string()),
  run(context, ids) {
    latest.put("time", context.timeMs);
    for (const id of ids) context.schedule(id, context.timeMs + DELAY_MS, ring, id);
  },
});

export default application({ name: "alarms", version: 1, commands: [schedule, ring], tables: [latest] });
