import { useState, type ReactNode } from "react";
import { useHealth } from "../../api/cluster";
import { useApi } from "../../api/query";
import type { Schemas } from "../../api/types";
import { Card } from "../../components";
import { formatCount, plural } from "../../format";
import type { Change } from "./change";
import { Task } from "./Task";

interface MemberProps {
  name: string;
  member?: Schemas["MemberHealth"];
  timeMs: number;
  /** The leader's estimate, which other nodes do not report. */
  estimateSeconds?: number | null;
}

/** Without the leader's estimate, extrapolates from the decrease of the lag since the page was opened. */
function Member({ name, member, timeMs, estimateSeconds }: MemberProps): ReactNode {
  const { lag, applied } = member ?? {};
  const [first, setFirst] = useState<{ lag: number; timeMs: number }>();
  if (lag == null || applied == null) {
    return (
      <Task name={name} state="waiting">
        The member has not reported its position. Start it if it is not running.
      </Task>
    );
  }
  if (!first || lag > first.lag) {
    setFirst({ lag, timeMs });
  }
  const observedMs = first && lag < first.lag ? (lag * (timeMs - first.timeMs)) / (first.lag - lag) : undefined;
  const remainingMs = estimateSeconds == null ? observedMs : estimateSeconds * 1000;
  return (
    <Task name={name} state="running" fraction={applied / Math.max(1, applied + lag)} remainingMs={remainingMs}>
      The member has applied entry {formatCount(applied)}, and is {plural(lag, "entry", "entries")} behind.
    </Task>
  );
}

/** Shows the future voters that a membership change is waiting for. */
export function CatchUp({ change }: { change: Change }): ReactNode {
  const { data: health, dataUpdatedAt } = useHealth();
  const names = change.blockers.flatMap(({ code, name }) => (code === "caught_up" && name ? [name] : []));
  const estimates = useApi("/v1/members", undefined, { enabled: names.length > 0 }).data?.members;
  if (names.length === 0) {
    return null;
  }
  return (
    <Card title="Members catching up">
      {names.map((name) => (
        <Member
          key={name}
          name={name}
          member={health?.overview.members.find((member) => member.name === name)}
          timeMs={dataUpdatedAt}
          estimateSeconds={estimates?.find((member) => member.name === name)?.caught_up_in_seconds}
        />
      ))}
    </Card>
  );
}
