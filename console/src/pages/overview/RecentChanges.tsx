import { GitBranch } from "lucide-react";
import type { ReactNode } from "react";
import { Link } from "react-router";
import { isInProgress, useAllChanges, useIsRetired } from "../../api/cluster";
import { Card, Empty, Loaded, RelativeTime, Table } from "../../components";
import { formatCount } from "../../format";
import { titleOf } from "../changes/change";
import { ChangeBadges } from "../changes/ChangeBadges";

const SHOWN = 5;

/** Lists the changes in progress, followed by the most recent others. */
export function RecentChanges(): ReactNode {
  return (
    <Card
      title={useIsRetired() ? "Recent changes in the successor cluster" : "Recent changes"}
      actions={<Link to="/changes">All changes</Link>}
      flush
    >
      <Loaded query={useAllChanges()}>
        {({ changes }) => (
          <Table
            label="Recent changes"
            rows={changes
              .toSorted((a, b) => Number(isInProgress(b)) - Number(isInProgress(a)) || b.id - a.id)
              .slice(0, SHOWN)}
            rowKey={(change) => change.id}
            empty={
              <Empty icon={GitBranch} title="No changes yet">
                <Link to="/applications">Install an application</Link>
              </Empty>
            }
            columns={[
              { header: "Change", cell: (change) => <Link to={`/changes/${change.id}`}>{titleOf(change)}</Link> },
              { header: "Stage", cell: (change) => <ChangeBadges change={change} /> },
              { header: "Switch index", kind: "number", cell: (change) => formatCount(change.switch_index) },
              {
                header: "Updated",
                kind: "number",
                cell: ({ history }) => history.slice(-1).map((event) => <RelativeTime key="last" ms={event.time_ms} />),
              },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
