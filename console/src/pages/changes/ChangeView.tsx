import { useState, type ReactNode } from "react";
import { Link } from "react-router";
import { ActivityChart } from "../../activity/ActivityChart";
import { useNow } from "../../activity/clock";
import { HISTORY_MS } from "../../activity/history";
import { endingEvent } from "../../api/changeEvents";
import { Card, Facts, Message, Notice, Page, RelativeTime } from "../../components";
import { formatCount, formatDuration, formatTime } from "../../format";
import { cli } from "../../format/shell";
import { Actions } from "./Actions";
import { AutomaticRevert } from "./AutomaticRevert";
import { Blockers } from "./Blockers";
import { CatchUp } from "./CatchUp";
import { homeOf, kindLabel, titleOf, type Change } from "./change";
import { ChangeBadges } from "./ChangeBadges";
import { History } from "./History";
import { MigrationCopy } from "./MigrationCopy";
import { Nodes } from "./Nodes";
import { usePartialRows } from "./partialRows";
import { PartialRowWarnings } from "./PartialRowWarnings";
import { Rehearsal } from "./Rehearsal";
import { Safeguards } from "./Safeguards";
import { SwitchDiagram } from "./SwitchDiagram";
import { TableWork } from "./TableWork";
import { Timeline } from "./Timeline";
import { Verification } from "./Verification";

export const PARENTS: [string, string][] = [["Changes", "/changes"]];

/** Shows the live chart, unless the change ended before the period that the chart covers. */
function Throughput({ change }: { change: Change }): ReactNode {
  const now = useNow();
  if (now - (endingEvent(change)?.time_ms ?? now) > HISTORY_MS) {
    return null;
  }
  return (
    <Card title="Throughput per second">
      <ActivityChart chart="throughput" height={170} />
    </Card>
  );
}

function Details({ change }: { change: Change }): ReactNode {
  const [start, end, home] = [change.history[0], endingEvent(change), homeOf(change)];
  const digest = change.upgrade && change.readiness.find((node) => node.instrumented)?.instrumented;
  return (
    <Card title="Details">
      <Facts
        items={[
          ["Subject", !change.upgrade && change.subject],
          [change.upgrade ? "Application" : "Managed in", home && <Link to={home.to}>{home.label}</Link>],
          ["Planned", start && formatTime(start.time_ms)],
          ["Switch index", change.switch_index != null && formatCount(change.switch_index)],
          ["Duration", start && end && formatDuration(end.time_ms - start.time_ms)],
          [
            "Code digest",
            digest && (
              <>
                <code title={digest}>{digest.slice(0, 12)}</code>
                <div className="muted">Identifies the instrumented module that the nodes run.</div>
              </>
            ),
          ],
        ]}
      />
    </Card>
  );
}

export function ChangeView({ change, staleness }: { change: Change; staleness?: Error | null }): ReactNode {
  const [warnings, setWarnings] = useState<string[]>([]);
  const partialRows = usePartialRows(change);
  const planned = change.history[0];
  const chart = !change.isRemote && <Throughput change={change} />;
  const hasSwitched = change.switch_index != null;
  return (
    <Page
      title={titleOf(change)}
      parents={PARENTS}
      badges={<ChangeBadges change={change} />}
      description={
        <>
          {kindLabel(change.kind)} change {change.id}
          {change.isRemote && " in the successor cluster"}
          {planned && (
            <>
              {" · planned "}
              <RelativeTime ms={planned.time_ms} />
            </>
          )}
        </>
      }
      actions={<Actions change={change} onWarnings={setWarnings} />}
      command={cli("change", "show", change.id)}
    >
      {staleness && (
        <p className="stale">This may be out of date, because the last update failed: {staleness.message}</p>
      )}
      <Card>
        <Timeline change={change} />
        <SwitchDiagram change={change} />
      </Card>
      {change.upgrade && <AutomaticRevert upgrade={change.upgrade} />}
      {warnings.map((warning) => (
        <Notice key={warning} tone="warning" alert>
          <Message text={warning} />
        </Notice>
      ))}
      <PartialRowWarnings rows={partialRows} />
      <Blockers change={change} />
      <div className="change-columns">
        <div>
          {hasSwitched && chart}
          <Rehearsal change={change} />
          <Verification change={change} />
          <TableWork change={change} />
          {!change.isRemote && <CatchUp change={change} />}
          {change.kind === "migration" && !change.isRemote && <MigrationCopy id={change.id} />}
          {!hasSwitched && chart}
          <History events={change.history} />
        </div>
        <div>
          <Safeguards change={change} />
          <Nodes change={change} />
          <Details change={change} />
        </div>
      </div>
    </Page>
  );
}
