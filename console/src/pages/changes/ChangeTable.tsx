import type { ReactNode } from "react";
import { Link } from "react-router";
import { endingEvent } from "../../api/changeEvents";
import { RelativeTime, Table } from "../../components";
import { formatCount } from "../../format";
import { kindLabel, titleOf, type Change } from "./change";
import { ChangeBadges } from "./ChangeBadges";
import { milestonesOf } from "./milestones";
import { needsOperator, remedyFor } from "./remedies";
import { MiniTimeline } from "./Timeline";

function Status({ change }: { change: Change }): ReactNode {
  const blocker = change.blockers.find(needsOperator) ?? change.blockers[0];
  if (blocker) {
    const { title, tone } = remedyFor(blocker);
    return (
      <span className={`text-${tone}`} title={blocker.what}>
        {title}
      </span>
    );
  }
  if (change.confirm_by_ms != null) {
    return (
      <span className="text-warning">
        Reverts <RelativeTime ms={change.confirm_by_ms} /> unless confirmed
      </span>
    );
  }
  if (endingEvent(change)?.code === "taken_back") {
    return <span className="text-danger">Reverted automatically</span>;
  }
  return <span className="muted">{milestonesOf(change).find((step) => step.activity)?.activity}</span>;
}

export function ChangeTable({ changes, empty }: { changes: Change[]; empty: ReactNode }): ReactNode {
  return (
    <Table
      label="Changes"
      rows={changes}
      rowKey={(change) => change.id}
      empty={empty}
      columns={[
        { header: "ID", kind: "nowrap", cell: (change) => <span className="muted">{change.id}</span> },
        {
          header: "Change",
          cell: (change) => (
            <div className="change-name">
              <Link to={`/changes/${change.id}`}>{titleOf(change)}</Link>
              <Status change={change} />
            </div>
          ),
        },
        { header: "Kind", kind: "nowrap", cell: (change) => kindLabel(change.kind) },
        { header: "Stage", kind: "nowrap", cell: (change) => <ChangeBadges change={change} /> },
        { header: "Steps", kind: "nowrap", cell: (change) => <MiniTimeline change={change} /> },
        { header: "Switch index", kind: "number", cell: (change) => formatCount(change.switch_index) },
        {
          header: "Updated",
          kind: "number",
          cell: ({ history }) => history.slice(-1).map((event) => <RelativeTime key="last" ms={event.time_ms} />),
        },
      ]}
    />
  );
}
