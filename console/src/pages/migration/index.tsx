import type { ReactNode } from "react";
import { Navigate, Route, Routes } from "react-router";
import { useStatus } from "../../api/cluster";
import { useApi } from "../../api/query";
import { Loaded, NotFound, Page } from "../../components";
import { ChangePage } from "./ChangePage";
import { Overview, useSelectedPeer } from "./Overview";
import type { Local } from "./pair";
import { Review } from "./Review";
import "./migration.css";

const TAKEOVERS_POLL_MS = 1000;

function ReviewRoute({ local, kind }: { local: Local; kind: "switch" | "revert" }): ReactNode {
  const peer = useSelectedPeer(local);
  return peer ? (
    <Review key={`${kind} ${peer.cluster}`} local={local} peer={peer} kind={kind} />
  ) : (
    <Navigate to="/migration" replace />
  );
}

export function MigrationSection(): ReactNode {
  const status = useStatus();
  const peers = useApi("/v1/handover/peers");
  const migrations = useApi("/v1/migrations");
  const takeovers = useApi("/v1/takeovers", undefined, { pollMs: TAKEOVERS_POLL_MS });
  if (!status.data || !peers.data || !migrations.data || !takeovers.data) {
    const missing = [status, peers, migrations].find(({ data }) => data === undefined) ?? takeovers;
    return (
      <Page title="Migration">
        <Loaded<unknown> query={missing}>{() => null}</Loaded>
      </Page>
    );
  }
  const local = {
    status: status.data,
    peers: peers.data.peers,
    migrations: migrations.data.migrations,
    takeovers: takeovers.data.takeovers,
  };
  return (
    <Loaded query={migrations}>
      {() => (
        <Routes>
          <Route index element={<Overview local={local} />} />
          <Route path="switch" element={<ReviewRoute local={local} kind="switch" />} />
          <Route path="revert" element={<ReviewRoute local={local} kind="revert" />} />
          <Route path=":id" element={<ChangePage local={local} />} />
          <Route path="*" element={<NotFound />} />
        </Routes>
      )}
    </Loaded>
  );
}
