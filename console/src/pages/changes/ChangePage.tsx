import { SearchX } from "lucide-react";
import type { ReactNode } from "react";
import { Link } from "react-router";
import { isInProgress, useAllChanges } from "../../api/cluster";
import { useApi } from "../../api/query";
import { Card, Empty, Loaded, Page } from "../../components";
import { ChangeView, PARENTS } from "./ChangeView";

const LIVE_POLL_MS = 1000;

export function ChangePage({ id, isRemote }: { id: number; isRemote: boolean }): ReactNode {
  const list = useAllChanges();
  const listed = list.data?.changes.find((change) => change.id === id);
  // Only application changes have a dedicated record.
  const isUpgrade = listed?.kind === "application";
  const record = useApi(
    "/v1/changes/{change}",
    { path: { change: id } },
    { enabled: isUpgrade, pollMs: listed && isInProgress(listed) ? LIVE_POLL_MS : undefined },
  );
  const upgrade = record.data;
  // The application can be gone, as after an aborted installation, so look for it in the list.
  const app = useApi("/v1/apps", undefined, { enabled: isUpgrade }).data?.apps.find(
    ({ name }) => name === upgrade?.application,
  );

  if (listed && !isUpgrade) {
    return <ChangeView change={{ ...listed, isRemote }} staleness={list.error} />;
  }
  if (listed && upgrade) {
    const { stage, switch_index, confirm_by_ms, readiness, blockers, history } = upgrade;
    const change = { ...listed, stage, switch_index, confirm_by_ms, readiness, blockers, history, upgrade, app };
    return <ChangeView change={{ ...change, isRemote }} staleness={record.error} />;
  }
  return (
    <Page title={`Change ${id}`} parents={PARENTS}>
      <Card>
        {listed ? (
          <Loaded query={record}>{() => null}</Loaded>
        ) : (
          <Loaded query={list}>
            {() =>
              // A cached list can be older than a change that was just planned.
              list.isFetchedAfterMount ? (
                <Empty icon={SearchX} title="This change does not exist, or is no longer retained">
                  <Link to="/changes">List the changes</Link>
                </Empty>
              ) : (
                <p className="muted">Loading…</p>
              )
            }
          </Loaded>
        )}
      </Card>
    </Page>
  );
}
