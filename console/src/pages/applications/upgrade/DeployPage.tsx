import { useState, type ReactNode } from "react";
import { usePermission } from "../../../api/permission";
import { Checkbox, ErrorNotice, Field, Loaded, Notice, Page } from "../../../components";
import { pathOf } from "../manifest";
import { useApplications } from "../reads";
import { DropZone } from "./DropZone";
import { DEFAULT_OPTIONS } from "./options";
import { Review } from "./Review";
import { MANIFEST } from "./source";
import { usePackage } from "./usePackage";

/** Deploys a package. With a `name`, it accepts only packages of that application. */
export function DeployPage({ name }: { name?: string }): ReactNode {
  const applications = useApplications();
  const permission = usePermission(name === undefined ? "change" : `change ${name}`);
  const [selection, select] = usePackage();
  const [options, setOptions] = useState(DEFAULT_OPTIONS);
  const { source, directory, isNative, contents, error } = selection ?? {};
  const named = name ?? contents?.manifest.application;
  const application = applications.data?.apps.find((known) => known.name === named);
  const isUpgrade = applications.data ? application?.in_force != null : name !== undefined;
  const isForeign = contents !== undefined && contents.manifest.application !== named;
  const parents: [string, string][] = [["Applications", "/applications"]];
  return (
    <Page
      title={`${isUpgrade ? "Upgrade" : "Install"} ${named ?? "an application"}`}
      parents={application ? [...parents, [application.name, pathOf(application.name)]] : parents}
      description={
        application?.in_force != null &&
        `Version ${application.in_force} is active, and keeps serving requests until the switch.`
      }
    >
      {permission.reason && <Notice tone="warning">{permission.reason}</Notice>}
      <DropZone
        chosen={
          source?.directories.length ? directory || (directory === "" ? MANIFEST : "Several packages") : undefined
        }
        disabledReason={permission.reason}
        onChoose={(create) => select(create(source))}
      />
      {source && source.directories.length > 1 && (
        <div className="row">
          <Field label="Package directory" hint="The chosen directory contains several manifests.">
            <select
              value={directory === undefined ? -1 : source.directories.indexOf(directory)}
              onChange={(event) => select(source, source.directories[Number(event.target.value)])}
            >
              {directory === undefined && <option value={-1}>Choose a package…</option>}
              {source.directories.map((path, position) => (
                <option key={path} value={position}>
                  {path || "."}
                </option>
              ))}
            </select>
          </Field>
        </div>
      )}
      {error !== undefined && <ErrorNotice error={error} title="The package cannot be read." />}
      {source && directory !== undefined && (isNative || error !== undefined) && (
        <Checkbox
          label="Use native code"
          hint="The version is linked into the server binary, so the package needs no module."
          checked={isNative === true}
          onChange={(checked) => select(source, directory, checked)}
        />
      )}
      {isForeign && (
        <Notice tone="danger" title="The package belongs to another application." alert>
          It contains a version of {contents.manifest.application}, not of {name}. Choose a package of {name}.
        </Notice>
      )}
      {contents && !isForeign && (
        <Loaded query={applications}>
          {() => (
            <Review
              key={selection?.id}
              {...{ contents, application, options }}
              directory={directory ?? ""}
              onOptionsChange={setOptions}
            />
          )}
        </Loaded>
      )}
    </Page>
  );
}
