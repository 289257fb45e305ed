import type { ReactNode } from "react";
import { Navigate, Route, Routes } from "react-router";
import { Badge, Loaded, Page, Tabs } from "../../components";
import { Permitted } from "../../components/Permitted";
import { ActivityTab } from "./ActivityTab";
import { CallsTab } from "./CallsTab";
import { DeployButton } from "./DeployButton";
import { currentVersion, describe, pathOf, type Application } from "./manifest";
import { ManifestTab } from "./ManifestTab";
import { Notices } from "./Notices";
import { useApplication, useFailedTimerCount, useInternalCommands } from "./reads";
import { SendTab } from "./send/SendTab";
import { StatusBadge } from "./StatusBadge";
import { TimersTab } from "./TimersTab";
import { UsageTab } from "./UsageTab";
import { VersionsTab } from "./VersionsTab";

function Views({ application }: { application: Application }): ReactNode {
  const { name } = application;
  const failed = useFailedTimerCount()(name);
  const timers = (kind: "pending" | "failed"): ReactNode => (
    <Permitted key={kind} permission={`read ${name} timers`} purpose="read this application’s timers">
      <TimersTab app={name} kind={kind} />
    </Permitted>
  );
  const calls = (onlyFailed: boolean): ReactNode => (
    <Permitted key={String(onlyFailed)} permission={`read ${name} calls`} purpose="read this application’s calls">
      <CallsTab app={name} failed={onlyFailed} />
    </Permitted>
  );
  const hasEndpoints = Object.keys(useInternalCommands(name).data?.endpoints ?? {}).length > 0;
  const callTabs: [string, string][] = [
    ["Calls", pathOf(name, "/calls")],
    ["Failed calls", pathOf(name, "/calls/failed")],
  ];
  return (
    <>
      <Notices application={application} />
      <Tabs
        tabs={[
          ["Versions", pathOf(name)],
          ["Activity", pathOf(name, "/activity")],
          ["Manifest", pathOf(name, "/manifest")],
          ["Usage", pathOf(name, "/usage")],
          ["Pending timers", pathOf(name, "/timers")],
          [<>Failed timers {failed && <Badge tone="danger">{failed}</Badge>}</>, pathOf(name, "/timers/failed")],
          ...(hasEndpoints ? callTabs : []),
          ["Send a request", pathOf(name, "/send")],
        ]}
      />
      <Routes>
        <Route index element={<VersionsTab application={application} />} />
        <Route path="activity" element={<ActivityTab app={name} />} />
        <Route path="manifest" element={<ManifestTab application={application} />} />
        <Route path="usage" element={<UsageTab application={application} />} />
        <Route path="timers" element={timers("pending")} />
        <Route path="timers/failed" element={timers("failed")} />
        <Route path="calls" element={calls(false)} />
        <Route path="calls/failed" element={calls(true)} />
        <Route path="send" element={<SendTab application={application} />} />
        <Route path="*" element={<Navigate to={pathOf(name)} replace />} />
      </Routes>
    </>
  );
}

export function ApplicationPage({ name }: { name: string }): ReactNode {
  const query = useApplication(name);
  const manifest = query.data && currentVersion(query.data)?.manifest;
  return (
    <Page
      title={name}
      parents={[["Applications", "/applications"]]}
      badges={query.data && <StatusBadge application={query.data} />}
      description={manifest && describe(manifest)}
      actions={query.data && <DeployButton application={query.data} />}
    >
      <Loaded query={query}>{(application) => <Views application={application} />}</Loaded>
    </Page>
  );
}
