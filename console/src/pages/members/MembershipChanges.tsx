import { GitBranch } from "lucide-react";
import type { ReactNode } from "react";
import { Link } from "react-router";
import { useIsRetired, useOwnChanges } from "../../api/cluster";
import { Card, Empty, Loaded, Message, RelativeTime, Table } from "../../components";
import { titleOf } from "../changes/change";
import { ChangeBadges } from "../changes/ChangeBadges";

const SHOWN = 8;

/** Lists this cluster's latest membership changes. */
export function MembershipChanges(): ReactNode {
  const query = useOwnChanges();
  // At a retired cluster, a change's page would show the successor's change with the same id.
  const isRetired = useIsRetired();
  return (
    <Card title="Membership changes" flush>
      <Loaded query={query}>
        {({ changes }) => (
          <Table
            label="Membership changes"
            rows={changes
              .filter(({ kind }) => kind === "members")
              .toSorted((a, b) => b.id - a.id)
              .slice(0, SHOWN)}
            rowKey={(change) => change.id}
            empty={<Empty icon={GitBranch} title="The membership has not changed" />}
            detail={({ blockers }) =>
              blockers.length > 0 &&
              blockers.map((blocker, position) => (
                <p key={position} className="text-warning">
                  <Message text={blocker.what} />
                </p>
              ))
            }
            columns={[
              {
                header: "Change",
                kind: "wide",
                cell: (change) =>
                  isRetired ? titleOf(change) : <Link to={`/changes/${change.id}`}>{titleOf(change)}</Link>,
              },
              { header: "Stage", cell: (change) => <ChangeBadges change={change} /> },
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
