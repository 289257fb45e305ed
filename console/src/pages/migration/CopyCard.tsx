import type { ReactNode } from "react";
import { Link } from "react-router";
import type { Schemas } from "../../api/types";
import { Badge, Card, Message, Notice, type Tone } from "../../components";
import { formatCount, formatDuration } from "../../format";
import { AbortCopy, isStuck, NotifySource, PauseCopy, ResumeCopy, Resynchronize } from "./controls";
import { CopiedLogs, CopiedTables } from "./CopyTables";
import { KafkaSource } from "./KafkaSource";
import { isRunning, type Copy } from "./pair";

/** The default rate limit of a migration of topics, which no cluster reaches. */
const UNLIMITED = 1e9;

function stateOf(record: Schemas["MigrationRecord"]): [Tone, string] {
  if (record.stage === "switched") {
    return ["info", "Switched"];
  }
  if (!isRunning(record)) {
    return record.stage === "aborted" ? ["neutral", "Aborted"] : ["good", "Complete"];
  }
  if (isStuck(record) || (record.trouble != null && !record.paused)) {
    return ["danger", "Blocked"];
  }
  if (record.paused) {
    return ["warning", "Paused"];
  }
  return record.stage === "preparing" ? ["info", "Copying"] : ["good", "Following"];
}

export function CopyState({ record }: { record: Schemas["MigrationRecord"] }): ReactNode {
  const [tone, state] = stateOf(record);
  return <Badge tone={tone}>{state}</Badge>;
}

function verificationOf(details: Schemas["MigrationDetails"]): [Tone, string, string] {
  const { verdict } = details;
  if (details.kafka != null) {
    const { topics, verified_topics: verified } = details.kafka;
    return [
      verified === topics ? "good" : "info",
      `${verified} of ${topics} topics`,
      "A second read of the source is compared with each copy.",
    ];
  }
  if (details.engine === "topics") {
    return ["neutral", "At the switch", "The switch compares the topics' offsets and digests."];
  }
  if (verdict == null) {
    if (details.from.length === 0) {
      return ["neutral", "Not verified", "The cluster cannot read the source of an import."];
    }
    const cause =
      details.reverse_since == null
        ? "A cluster was below level 3 at the start"
        : "It reverses an unverified migration";
    return ["warning", "Not verified", `${cause}. Run \`seachange migrate compare ${details.id}\`.`];
  }
  const asOf = `as of source entry ${formatCount(verdict.index)}`;
  switch (verdict.state) {
    case "equal":
      return ["good", "Tables verified", `Their digests match ${asOf}.`];
    case "different":
      return ["danger", "Tables differ", `Their digests differ ${asOf}: ${verdict.tables?.join(", ")}.`];
    default:
      return isRunning(details)
        ? ["info", "Pending", "The tables' digests are compared when the scan is complete."]
        : ["warning", "Not verified", "The migration ended before the digests were compared."];
  }
}

function Controls({ details, at }: { details: Schemas["MigrationDetails"]; at: string[] }): ReactNode {
  const props = { details, at };
  if (!isRunning(details)) {
    return details.stage === "aborted" && details.from.length > 0 && <NotifySource {...props} />;
  }
  return (
    <>
      {!details.paused && <PauseCopy {...props} />}
      <ResumeCopy {...props} />
      <Resynchronize {...props} />
      <AbortCopy {...props} />
    </>
  );
}

/** Shows one migration, with its controls if it copies into this cluster. `at` selects this cluster in the CLI. */
export function CopyCard({ copy, at }: { copy: Copy; at: string[] }): ReactNode {
  const { details, progress, isIncoming } = copy;
  const [tone, verdict, explanation] = verificationOf(details);
  const name = `${details.reverse_since == null ? "Migration" : "Reverse migration"} ${details.id}`;
  return (
    <Card
      flush
      title={
        <span className="row">
          {details.application} <CopyState record={details} />
        </span>
      }
      description={
        isIncoming ? (
          <>
            <Link to={`/migration/${details.id}`}>{name}</Link> into this cluster
          </>
        ) : (
          `${name} in the other cluster. Control it there.`
        )
      }
      actions={isIncoming && <Controls details={details} at={at} />}
    >
      <div className="copy-summary stack">
        <dl className="copy-figures">
          <div>
            <dt>Replication lag</dt>
            <dd>
              <strong>{formatDuration(progress?.lag_ms)}</strong>
            </dd>
          </div>
          <div>
            <dt>Rate limit</dt>
            <dd>
              <strong>
                {details.rows_per_second >= UNLIMITED ? "None" : `${formatCount(details.rows_per_second)}/s`}
              </strong>
            </dd>
          </div>
          <div>
            <dt>Verification</dt>
            <dd>
              <strong className={`text-${tone}`}>{verdict}</strong> <Message text={explanation} />
            </dd>
          </div>
        </dl>{" "}
        <KafkaSource details={details} at={at} />
        {details.trouble != null && isRunning(details) && (
          <Notice tone="danger" title="No rows are being copied.">
            <Message text={details.trouble} />
          </Notice>
        )}
        {details.trouble == null && progress?.source_error != null && (
          <Notice tone="warning" title="The source's totals are unavailable.">
            <Message text={progress.source_error} />
          </Notice>
        )}
      </div>
      <CopiedTables copy={copy} />
      <CopiedLogs copy={copy} />
    </Card>
  );
}
