import type { ReactNode } from "react";
import type { Schemas } from "../../api/types";
import { Stat } from "../../components";
import { formatCount, plural } from "../../format";
import { conditionOf } from "../../shell/condition";
import { StandbyHeadline } from "../members/Standbys";
import { describeReadyVoters, describeTolerance, describeZoneTolerance } from "../members/Tolerance";

export function Headlines({ report }: { report: Schemas["HealthReport"] }): ReactNode {
  const { overview, findings } = report;
  const problems = findings.filter(({ severity }) => severity !== "info");
  const [tone, condition] = conditionOf(report);
  const voters = overview.members.filter((member) => member.voter);
  const leader = overview.members.find((member) => member.node === overview.leader);
  const mayFail = overview.may_fail;
  const zones = overview.zones && mayFail != null ? [describeZoneTolerance(overview.zones)] : [];
  return (
    <div className="stats">
      <Stat label="Health" tone={tone} detail={report.ok ? "No problems found" : plural(problems.length, "finding")}>
        {condition}
      </Stat>
      <Stat
        label="Fault tolerance"
        tone={mayFail == null ? "danger" : mayFail === 0 ? "warning" : undefined}
        detail={[describeReadyVoters(voters), ...zones].join(" · ")}
      >
        {describeTolerance(mayFail)}
      </Stat>
      <Stat
        label="Leader"
        tone={leader ? undefined : "danger"}
        detail={`Term ${overview.term} · ${plural(overview.elections, "election")} in 10 min`}
      >
        {leader?.name ?? "None"}
      </Stat>
      <Stat label="Committed index" detail={`${plural(overview.timer_backlog.due, "timer")} due`}>
        {formatCount(overview.committed)}
      </Stat>
      {overview.standby && <StandbyHeadline status={overview.standby} />}
      {overview.backup && (
        <Backup backup={overview.backup} isLate={findings.some(({ code }) => code === "backup_lagging")} />
      )}
    </div>
  );
}

function Backup({ backup, isLate }: { backup: Schemas["BackupStatus"]; isLate: boolean }): ReactNode {
  const age = plural(Math.floor(backup.age_ms / 1000), "second");
  const detail = backup.index == null ? `Waiting for ${age}` : `${age} ago`;
  return (
    <Stat label="Backed up to entry" tone={isLate ? "warning" : undefined} detail={detail}>
      {backup.index == null ? "None" : formatCount(backup.index)}
    </Stat>
  );
}
