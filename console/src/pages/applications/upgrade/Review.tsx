import { useState, type ReactNode } from "react";
import { Link } from "react-router";
import { Card, Loaded, Notice } from "../../../components";
import { formatBytes } from "../../../format";
import { cli } from "../../../format/shell";
import { Declarations } from "../Declarations";
import { activeVersion, plannedManifest, type Application, type Manifest, type Version } from "../manifest";
import { ManifestDiff } from "../ManifestDiff";
import { useInternalCommands } from "../reads";
import { DeployAction } from "./DeployAction";
import { DryRunBadge, DryRunCard } from "./DryRunCard";
import { DEFAULT_OPTIONS, parseOptions, type Options } from "./options";
import { OptionsForm } from "./OptionsForm";
import type { Package } from "./package";
import { useDryRun } from "./useDryRun";

function Changes({ active, manifest }: { active: Version; manifest: Manifest }): ReactNode {
  return (
    <Card title="Manifest changes">
      <Loaded query={useInternalCommands(manifest.application)}>
        {(internal) => <ManifestDiff before={plannedManifest(active, internal)} after={manifest} />}
      </Loaded>
    </Card>
  );
}

/** Explains the states of an application in which a deployment is unnecessary or has to wait. */
function Situation({ application, contents }: { application: Application; contents: Package }): ReactNode {
  const active = activeVersion(application);
  const change = application.change ?? application.reversible;
  const isActive =
    active?.manifest.version === contents.manifest.version &&
    (active.code.module ?? undefined) === contents.module?.digest;
  return (
    (isActive || change != null) && (
      <Notice tone="info">
        {isActive && `Version ${contents.manifest.version} is already active with this code. `}
        {change != null && (
          <>
            <Link to={`/changes/${change}`}>Change {change}</Link> of {application.name}{" "}
            {change === application.reversible ? "is not finalized yet." : "is in progress."}
          </>
        )}
      </Notice>
    )
  );
}

interface ReviewProps {
  contents: Package;
  /** The package's directory, as far as the browser reveals it. */
  directory: string;
  /** The application that the manifest names, if the cluster has it. */
  application?: Application;
  options: Options;
  onOptionsChange: (options: Options) => void;
}

/** Shows what a package would change, and deploys it. Give each package its own `key`. */
export function Review({ contents, directory, application, options, onOptionsChange }: ReviewProps): ReactNode {
  const { manifest, module } = contents;
  const active = application && activeVersion(application);
  const parsed = parseOptions(active ? options : DEFAULT_OPTIONS);
  const dryRun = useDryRun(contents, parsed, application);
  // The views below rely on the types of the manifest's fields, which the first successful dry run has checked.
  const [isWellFormed, setIsWellFormed] = useState(false);
  if (dryRun.query.data && !isWellFormed) {
    setIsWellFormed(true);
  }
  const words = [
    ...(active ? ["upgrade", manifest.application] : ["install"]),
    directory === "" ? "." : `./${directory}`,
    !module && "--native",
    ...parsed.flags,
  ];
  const isOnlyRehearsal = active !== undefined && options.rehearse && options.onlyRehearse;
  const dryRunCard = (
    <DryRunCard {...dryRun} isOnlyRehearsal={isOnlyRehearsal} command={cli("app", words, "--dry-run")} />
  );
  return (
    <>
      {application && <Situation application={application} contents={contents} />}
      <Card>
        <div className="app-summary">
          <div>
            <h2>
              {manifest.application}: {active && `version ${active.manifest.version} → `}version {manifest.version}
            </h2>
            <p className="muted">
              {isWellFormed && manifest.about && `${manifest.about} · `}
              {module ? `Module ${module.digest.slice(0, 8)}, ${formatBytes(module.bytes.length)}` : "Native code"}
              {module && module.digest === active?.code.module && " (unchanged)"}
            </p>
          </div>
          <DryRunBadge {...dryRun} />
          <DeployAction
            {...{ contents, dryRun, isOnlyRehearsal }}
            from={active?.manifest.version}
            options={parsed}
            command={cli("app", words)}
          />
        </div>
      </Card>
      {active ? (
        <div className="app-review">
          <div className="stack app-column">
            {isWellFormed && <Changes active={active} manifest={manifest} />}
            {dryRunCard}
          </div>
          <OptionsForm options={options} errors={parsed.errors} onChange={onOptionsChange} />
        </div>
      ) : (
        <>
          {dryRunCard}
          {isWellFormed && <Declarations manifest={manifest} isActive={false} />}
        </>
      )}
    </>
  );
}
