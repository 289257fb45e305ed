import { useState, type ReactNode } from "react";
import { Link, useNavigate } from "react-router";
import { useApi } from "../../api/query";
import type { Schemas } from "../../api/types";
import { Badge, Button, Card, Cli, Empty, Field, Loaded, RelativeTime, Table } from "../../components";
import { formatCount } from "../../format";
import { cli } from "../../format/shell";
import { ChangeBadges } from "../changes/ChangeBadges";
import { describe, pathOf, type Application, type Version } from "./manifest";
import { useRevertTargets } from "./reads";
import { Remainders } from "./Remainders";

type Change = Schemas["ChangeRecord"];

interface HistoryProps {
  application: Application;
  /** The application's retained changes, ordered by id. */
  changes: Change[];
}

function VersionStatus({ application, changes, version }: HistoryProps & { version: Version }): ReactNode {
  const number = version.manifest.version;
  // Nodes before release 0.5.0 list no targets, and have at most one.
  const targets =
    useRevertTargets(application.name)?.map((target) => target.version) ??
    changes.filter(({ id }) => id === application.reversible).map(({ from }) => from);
  if (number === application.in_force) {
    return <Badge tone="good">Active</Badge>;
  }
  if (changes.some(({ id, to }) => id === application.change && to === number)) {
    return <Badge tone="info">Being deployed</Badge>;
  }
  if (targets.includes(number)) {
    return <Badge tone="info">Revert target</Badge>;
  }
  return <Badge>{version.let_go ? "Retired" : "Inactive"}</Badge>;
}

function ChangeLink({ change }: { change: Change }): ReactNode {
  return <Link to={`/changes/${change.id}`}>Change {change.id}</Link>;
}

/** Opens the manifest of a version that the cluster has archived, and therefore no longer lists. */
function ArchivedVersionForm({ name }: { name: string }): ReactNode {
  const [version, setVersion] = useState("");
  const navigate = useNavigate();
  return (
    <form
      className="row row-fields"
      onSubmit={(event) => {
        event.preventDefault();
        void navigate(pathOf(name, `/manifest?version=${Number(version)}`));
      }}
    >
      <Field label="Archived version">
        <input type="number" min={1} required value={version} onChange={(event) => setVersion(event.target.value)} />
      </Field>
      <Button type="submit">Show manifest</Button>
    </form>
  );
}

function Versions({ application, changes }: HistoryProps): ReactNode {
  const { name, versions } = application;
  const mayHaveArchive = (versions.at(-1)?.manifest.version ?? 0) > versions.length;
  return (
    <Card title="Versions" actions={mayHaveArchive && <ArchivedVersionForm name={name} />} flush>
      <Table
        label="Versions"
        rows={versions.toReversed()}
        rowKey={({ manifest }) => manifest.version}
        empty={<Empty title="No versions" />}
        columns={[
          {
            header: "Version",
            kind: "nowrap",
            cell: ({ manifest: { version } }) => (
              <Link to={pathOf(name, `/manifest?version=${version}`)}>Version {version}</Link>
            ),
          },
          { header: "Status", cell: (version) => <VersionStatus {...{ application, changes, version }} /> },
          { header: "Description", cell: ({ manifest }) => describe(manifest) },
          {
            header: "Module",
            kind: "nowrap",
            cell: ({ code: { module } }) =>
              module == null ? "Native" : <code title={module}>{module.slice(0, 8)}</code>,
          },
          {
            header: "Latest change",
            kind: "nowrap",
            cell: ({ manifest }) => {
              const change = changes.findLast(({ to }) => to === manifest.version);
              return change ? (
                <>
                  <ChangeLink change={change} /> <ChangeBadges change={change} />
                </>
              ) : (
                "–"
              );
            },
          },
        ]}
      />
    </Card>
  );
}

function Switches({ application, changes }: HistoryProps): ReactNode {
  const rows = application.history.map(({ index, version }) => {
    const change = changes.find(({ history }) => history.some((event) => event.index === index));
    const timeMs = change?.history.find((event) => event.index === index)?.time_ms;
    const upgrade = change?.from == null ? "Installed" : "Upgraded to";
    const verb = change ? (change.to === version ? upgrade : "Reverted to") : "Switched to";
    return { index, change, timeMs, event: `${verb} version ${version}` };
  });
  return (
    <Card title="Switch history" description="Each version is active from the log entry after its switch index." flush>
      <Table
        label="Switch history"
        rows={rows.toReversed()}
        rowKey={(_row, position) => position}
        empty={<Empty title="No version has been active yet" />}
        columns={[
          { header: "Event", cell: ({ event }) => event },
          { header: "Change", cell: ({ change }) => (change ? <ChangeLink change={change} /> : "–") },
          { header: "Switch index", kind: "number", cell: ({ index }) => formatCount(index) },
          { header: "Time", kind: "number", cell: ({ timeMs }) => (timeMs ? <RelativeTime ms={timeMs} /> : "–") },
        ]}
      />
    </Card>
  );
}

export function VersionsTab({ application }: { application: Application }): ReactNode {
  return (
    <>
      <Loaded query={useApi("/v1/changes")}>
        {(all) => {
          const changes = all.changes.filter((change) => change.application === application.name);
          return (
            <>
              <Versions application={application} changes={changes} />
              <Switches application={application} changes={changes} />
            </>
          );
        }}
      </Loaded>
      {application.in_force != null && <Remainders app={application.name} />}
      <Cli command={cli("app", "show", application.name)} />
    </>
  );
}
