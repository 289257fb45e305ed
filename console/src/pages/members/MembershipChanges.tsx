import { GitBranch } from "lucide-react";
import type { ReactNode } from "react";
import { Link } from "react-router";
import { useApi } from "../../api/query";
import { Card, Empty, Loaded, Message, RelativeTime, StageBadge, Table } from "../../components";
import { sentence } from "../../format";

const SHOWN = 8;

/** Lists the latest membership changes. `isRetired` means that another cluster has taken over from this one. */
export function MembershipChanges({ isRetired }: { isRetired: boolean }): ReactNode {
  // A retired cluster would otherwise forward the request, and list its successor's changes.
  const query = useApi("/v1/changes/all", isRetired ? { headers: { "Seachange-Here": "1" } } : undefined);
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
                cell: ({ id, subject }) =>
                  isRetired ? sentence(subject) : <Link to={`/changes/${id}`}>{sentence(subject)}</Link>,
              },
              { header: "Stage", cell: (change) => <StageBadge stage={change.stage} /> },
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
