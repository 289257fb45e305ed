import type { ReactNode } from "react";
import { useSearchParams } from "react-router";
import { useApi } from "../../api/query";
import type { Schemas } from "../../api/types";
import { Card, Cli, CopyButton, Facts, Field, Json, Loaded } from "../../components";
import { prettyJson } from "../../api/json";
import { cli } from "../../format/shell";
import { Declarations } from "./Declarations";
import { currentVersion, describe, normalize, plannedManifest, type Application, type Version } from "./manifest";
import { ManifestDiff } from "./ManifestDiff";
import { useInternalCommands } from "./reads";

const RAW = "raw";

interface ContentProps {
  application: Application;
  version: Version;
  internal: Schemas["InternalCommands"];
  /** Empty for the tables, `RAW`, or the number of the version to compare with. */
  view: string;
}

function Content({ application, version, internal, view }: ContentProps): ReactNode {
  const manifest = plannedManifest(version, internal);
  const other = application.versions.find((known) => String(known.manifest.version) === view);
  if (other) {
    return (
      <Card title={`Changes from version ${view} to version ${manifest.version}`}>
        <ManifestDiff before={plannedManifest(other, internal)} after={manifest} />
      </Card>
    );
  }
  if (view === RAW) {
    const raw = normalize(manifest);
    return (
      <Card title="Manifest as JSON" actions={<CopyButton text={prettyJson(raw)} label="Copy manifest" />}>
        <Json value={raw} />
      </Card>
    );
  }
  const { module } = version.code;
  return (
    <>
      <Card>
        <Facts
          items={[
            ["Description", describe(manifest) || undefined],
            module == null ? ["Code", "Linked into the server binary"] : ["Module SHA-256", <code>{module}</code>],
          ]}
        />
      </Card>
      <Declarations manifest={manifest} isActive={manifest.version === application.in_force} />
    </>
  );
}

export function ManifestTab({ application }: { application: Application }): ReactNode {
  const [parameters, setParameters] = useSearchParams();
  const { name, versions } = application;
  const number = Number(parameters.get("version") ?? currentVersion(application)?.manifest.version);
  const view = parameters.get("view") ?? "";
  const known = versions.find(({ manifest }) => manifest.version === number);
  const archived = useApi(
    "/v1/apps/{app}",
    { path: { app: name }, query: { version: number }, exact: true },
    { pollMs: false, enabled: !known },
  );
  const internal = useInternalCommands(name);
  const numbers = versions.map(({ manifest }) => manifest.version).toReversed();
  const select = (version: string, shown: string): void =>
    setParameters({ version, ...(shown !== "" && shown !== version && { view: shown }) });
  const content = (version?: Version): ReactNode =>
    version && (
      <Loaded query={internal}>{(data) => <Content {...{ application, version, view }} internal={data} />}</Loaded>
    );
  return (
    <>
      <div className="row">
        <Field label="Version">
          <select value={String(number)} onChange={(event) => select(event.target.value, view)}>
            {(known ? numbers : [...numbers, number]).map((option) => (
              <option key={option} value={String(option)}>
                {`Version ${option}${option === application.in_force ? " (active)" : ""}`}
              </option>
            ))}
          </select>
        </Field>
        <Field label="Show">
          <select value={view} onChange={(event) => select(String(number), event.target.value)}>
            <option value="">Declarations</option>
            <option value={RAW}>Raw JSON</option>
            {numbers
              .filter((option) => option !== number)
              .map((option) => (
                <option key={option} value={option}>{`Changes from version ${option}`}</option>
              ))}
          </select>
        </Field>
      </div>
      {known ? content(known) : <Loaded query={archived}>{(data) => content(data.versions[0])}</Loaded>}
      <Cli command={cli("app", "show", name, "--version", number, view === RAW && "--json")} />
    </>
  );
}
