import type { ReactNode } from "react";
import { Charts } from "../../activity/Charts";
import { useHealth, useStatus } from "../../api/cluster";
import { Card, Loaded, Page } from "../../components";
import { cli } from "../../format/shell";
import { Findings } from "./Findings";
import { Headlines } from "./Headlines";
import { MemberTable } from "./MemberTable";
import { RecentChanges } from "./RecentChanges";

export function OverviewSection(): ReactNode {
  const health = useHealth();
  const status = useStatus().data;
  return (
    <Page
      title="Overview"
      description={status && `Cluster ${status.cluster} · level ${status.level}`}
      command={cli("status")}
    >
      <Loaded query={health}>
        {(report) => (
          <>
            <Headlines report={report} />
            <Findings findings={report.findings} />
          </>
        )}
      </Loaded>
      <Charts />
      <Card title="Members" flush>
        <Loaded query={health}>{({ overview }) => <MemberTable members={overview.members} />}</Loaded>
      </Card>
      <RecentChanges />
    </Page>
  );
}
