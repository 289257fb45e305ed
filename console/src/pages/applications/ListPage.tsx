import { Package } from "lucide-react";
import type { ReactNode } from "react";
import { Link } from "react-router";
import { useAllChanges } from "../../api/cluster";
import { Badge, Card, Empty, Loaded, Page, Table } from "../../components";
import { cli } from "../../format/shell";
import { ChangeBadges } from "../changes/ChangeBadges";
import { DeployButton } from "./DeployButton";
import { currentVersion, describe, pathOf, type Application } from "./manifest";
import { useApplications, useFailedTimerCount } from "./reads";
import { StatusBadge } from "./StatusBadge";

/** The applications that Seachange installs and upgrades itself. */
const BUILT_IN = ["documents", "transform"];

function isBuiltIn({ name }: Application): boolean {
  return BUILT_IN.includes(name);
}

function OpenChange({ application }: { application: Application }): ReactNode {
  const id = application.change ?? application.reversible;
  const change = useAllChanges().data?.changes.find((candidate) => candidate.id === id);
  return id == null ? (
    "–"
  ) : (
    <>
      <Link to={`/changes/${id}`}>Change {id}</Link> {change && <ChangeBadges change={change} />}
    </>
  );
}

function Name({ application }: { application: Application }): ReactNode {
  const manifest = currentVersion(application)?.manifest;
  return (
    <>
      <Link to={pathOf(application.name)}>{application.name}</Link> {isBuiltIn(application) && <Badge>Built in</Badge>}
      <div className="muted truncate">{manifest && describe(manifest)}</div>
    </>
  );
}

export function ListPage(): ReactNode {
  const failedTimers = useFailedTimerCount();
  return (
    <Page title="Applications" actions={<DeployButton />} command={cli("app", "list")}>
      <Card flush>
        <Loaded query={useApplications()}>
          {({ apps }) => (
            <Table
              label="Applications"
              rows={apps.toSorted((a, b) => Number(isBuiltIn(a)) - Number(isBuiltIn(b)))}
              rowKey={({ name }) => name}
              empty={
                <Empty icon={Package} title="No applications yet">
                  <p>
                    Install a package: a directory with a manifest and a WebAssembly module. To create one, run{" "}
                    <code>seachange app new</code>.
                  </p>
                </Empty>
              }
              columns={[
                { header: "Application", kind: "wide", cell: (application) => <Name application={application} /> },
                { header: "Active version", cell: (application) => <StatusBadge application={application} /> },
                {
                  header: "Open change",
                  kind: "nowrap",
                  cell: (application) => <OpenChange application={application} />,
                },
                {
                  header: "Failed timers",
                  kind: "number",
                  cell: ({ name }) =>
                    failedTimers(name) ? <Link to={pathOf(name, "/timers/failed")}>{failedTimers(name)}</Link> : "–",
                },
                {
                  header: "Actions",
                  kind: "actions",
                  cell: (application) => !isBuiltIn(application) && <DeployButton application={application} inRow />,
                },
              ]}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}
