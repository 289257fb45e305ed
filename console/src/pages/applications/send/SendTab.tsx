import { useRef, useState, type ReactNode } from "react";
import { useSearchParams } from "react-router";
import { Card, Empty, Field, Loaded, Notice } from "../../../components";
import { acceptedVersions, activeVersion, plannedManifest, type Application, type Manifest } from "../manifest";
import { useInternalCommands } from "../reads";
import { PayloadEditor } from "./PayloadEditor";
import { Responses, type Exchange } from "./Responses";
import { isUnresolved, submit, type Submission } from "./submit";
import { SubmitButton } from "./SubmitButton";
import { usePayload } from "./usePayload";

const EXCHANGES_MAX = 10;
const KINDS = [
  ["command", "Commands"],
  ["query", "Queries"],
] as const;

const HINTS = {
  query: "The query’s parameters as JSON. Leave this empty if it has none.",
  schema: "The cluster does not validate the payload against the schema.",
  none:
    "The manifest has no schema for this command, so there is no form. If a field is missing, an application that " +
    "uses the Rust SDK refuses the command and names the field.",
};

/** Records the recent requests and their outcomes. A retry replaces the exchange that it repeats. */
function useExchanges(): [Exchange[], (submission: Submission) => Promise<void>] {
  const [exchanges, setExchanges] = useState<Exchange[]>([]);
  const nextId = useRef(0);
  const send = async (submission: Submission): Promise<void> => {
    const exchange = { id: nextId.current++, timeMs: Date.now(), submission };
    const repeated = isUnresolved(submission) ? JSON.stringify(submission) : undefined;
    const isRepeated = ({ submission, outcome }: Exchange): boolean =>
      (outcome?.kind ?? "unknown") === "unknown" && JSON.stringify(submission) === repeated;
    setExchanges((all) => [exchange, ...all.filter((other) => !isRepeated(other))].slice(0, EXCHANGES_MAX));
    const outcome = await submit(submission);
    setExchanges((all) => all.map((other) => (other.id === exchange.id ? { ...other, outcome } : other)));
  };
  return [exchanges, send];
}

/** Returns the field that a refusal reports as missing, in the words of the Rust SDK. */
function missingFieldOf(name: string, exchange?: Exchange): string | undefined {
  const outcome = exchange?.submission.name === name ? exchange.outcome : undefined;
  return outcome?.kind === "refused" ? /missing field `(\w+)`/.exec(JSON.stringify(outcome.reply))?.[1] : undefined;
}

function Sender({ manifest }: { manifest: Manifest }): ReactNode {
  const [parameters, setParameters] = useSearchParams();
  const [exchanges, send] = useExchanges();
  const offered = {
    command: manifest.commands?.filter(({ internal }) => !internal) ?? [],
    query: manifest.queries ?? [],
  };
  const isQuery = parameters.has("query") || (!parameters.has("command") && offered.command.length === 0);
  const kind = isQuery ? "query" : "command";
  const name = parameters.get(kind) ?? offered[kind][0]?.name;
  const isOffered = offered[kind].some((known) => known.name === name);
  const command = isQuery ? undefined : offered.command.find((known) => known.name === name);
  const versions = command ? acceptedVersions(command) : [];
  const version = versions.find((known) => String(known) === parameters.get("version")) ?? versions.at(-1) ?? 1;
  const schema = command?.schemas?.find((known) => (known.version ?? 1) === version)?.schema;
  const payload = usePayload(`${kind} ${name} ${version}`, schema, isQuery);
  if (name === undefined) {
    return (
      <Card>
        <Empty title="This application accepts no commands or queries from clients" />
      </Card>
    );
  }
  const submission: Submission = { kind, app: manifest.application, name, version, payload: payload.text };
  return (
    <div className="app-pair">
      <Card title="Request">
        <div className="app-item">
          <Field label="Command or query">
            <select value={isOffered ? `${kind}=${name}` : ""} onChange={(event) => setParameters(event.target.value)}>
              {!isOffered && <option value="">Choose…</option>}
              {KINDS.filter(([group]) => offered[group].length > 0).map(([group, label]) => (
                <optgroup key={group} label={label}>
                  {offered[group].map((known) => (
                    <option key={known.name} value={`${group}=${known.name}`}>
                      {known.name}
                    </option>
                  ))}
                </optgroup>
              ))}
            </select>
          </Field>
          {versions.length > 1 && (
            <Field label="Payload version">
              <select
                value={version}
                onChange={(event) => setParameters({ command: name, version: event.target.value })}
              >
                {versions.map((known) => (
                  <option key={known}>{known}</option>
                ))}
              </select>
            </Field>
          )}
        </div>
        {isOffered ? (
          <>
            <PayloadEditor
              {...{ payload, schema }}
              hint={isQuery ? HINTS.query : schema === undefined ? HINTS.none : HINTS.schema}
              missingField={missingFieldOf(name, exchanges[0])}
            />
            <SubmitButton submission={submission} error={payload.error} onSubmit={() => send(submission)} />
          </>
        ) : (
          <Notice tone="warning">
            The active version accepts no {kind} “{name}” from clients.
          </Notice>
        )}
      </Card>
      <Responses exchanges={exchanges} onRetry={(repeated) => void send(repeated)} />
    </div>
  );
}

export function SendTab({ application }: { application: Application }): ReactNode {
  const internal = useInternalCommands(application.name);
  const active = activeVersion(application);
  if (!active) {
    return (
      <Card>
        <Empty title="No version is active">Install a version to send commands and queries.</Empty>
      </Card>
    );
  }
  return <Loaded query={internal}>{(data) => <Sender manifest={plannedManifest(active, data)} />}</Loaded>;
}
