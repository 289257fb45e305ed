import type { ReactNode } from "react";
import { Link } from "react-router";
import { Badge, Card, Facts, Json, Table } from "../../components";
import { acceptedVersions, pathOf, type Command, type Manifest } from "./manifest";
import { Migrations } from "./Migrations";

function Programs({ casts, verb }: { casts?: Command["upcasts"]; verb: string }): ReactNode {
  return casts?.map(({ from, to, program }) => (
    <p key={from}>
      <span className="muted">
        {verb} from version {from} to {to}:
      </span>{" "}
      <code>{program}</code>
    </p>
  ));
}

function CommandDetails({ command }: { command: Command }): ReactNode {
  return (
    <>
      <Programs casts={command.upcasts} verb="Upcast" />
      {command.schemas?.map(({ version = 1, schema }) => (
        <details key={version}>
          <summary className="muted">Schema of payload version {version}</summary>
          <Json value={schema} />
        </details>
      ))}
    </>
  );
}

type TableDeclaration = NonNullable<Manifest["tables"]>[number];

const SHAPE_COLUMNS = [
  { header: "Shape", kind: "number", cell: ({ shape }: TableDeclaration) => shape ?? 1 },
  { header: "Converts shapes", kind: "number", cell: ({ converts }: TableDeclaration) => converts?.join(", ") || "–" },
] as const;

interface DeclarationsProps {
  manifest: Manifest;
  /** Links to forms, data and streams, which exist only for the active version. */
  isActive: boolean;
}

/** Shows a manifest as tables. */
export function Declarations({ manifest, isActive }: DeclarationsProps): ReactNode {
  const { application, commands = [], queries = [], tables = [], streams = [], moves = [] } = manifest;
  const hasHistory = Boolean(manifest.migrations?.length) || manifest.baseline != null;
  const differences = manifest.expected_differences ?? [];
  const settings = Object.entries(manifest.config ?? {});
  const link = (name: string, to: string): ReactNode => (isActive ? <Link to={to}>{name}</Link> : name);
  const none = (what: string): ReactNode => <p className="app-none muted">This version declares no {what}.</p>;
  return (
    <div className="app-declarations">
      <Card title="Commands" flush>
        <Table
          label="Commands"
          rows={commands}
          rowKey={({ name }) => name}
          empty={none("commands")}
          detail={(command) =>
            command.upcasts?.length || command.schemas?.length ? <CommandDetails command={command} /> : undefined
          }
          columns={[
            {
              header: "Name",
              cell: ({ name, internal }) =>
                internal ? (
                  <>
                    {name} <Badge>Internal</Badge>
                  </>
                ) : (
                  link(name, pathOf(application, `/send?command=${name}`))
                ),
            },
            { header: "Payload versions", kind: "number", cell: (command) => acceptedVersions(command).join(", ") },
          ]}
        />
      </Card>
      <Card title="Queries" flush>
        <Table
          label="Queries"
          rows={queries}
          rowKey={({ name }) => name}
          empty={none("queries")}
          columns={[{ header: "Name", cell: ({ name }) => link(name, pathOf(application, `/send?query=${name}`)) }]}
        />
      </Card>
      <Card title="Tables" flush>
        <Table
          label="Tables"
          rows={tables}
          rowKey={({ name }) => name}
          empty={none("tables")}
          detail={({ indexes }) =>
            indexes?.map(({ name, fields, unique }) => (
              <p key={name}>
                <span className="muted">{unique ? "Unique index" : "Index"}</span> {name}{" "}
                <span className="muted">on</span> <code>{fields.join(", ")}</code>
              </p>
            ))
          }
          columns={[
            { header: "Name", cell: ({ name }) => link(name, `/data/${application}/${name}`) },
            ...(hasHistory ? [] : SHAPE_COLUMNS),
          ]}
        />
      </Card>
      {hasHistory && <Migrations manifest={manifest} />}
      <Card title="Streams" flush>
        <Table
          label="Streams"
          rows={streams}
          rowKey={({ name }) => name}
          empty={none("streams")}
          detail={({ downcasts }) => (downcasts?.length ? <Programs casts={downcasts} verb="Downcast" /> : undefined)}
          columns={[
            { header: "Name", cell: ({ name }) => link(name, `/streams/stream/${name}`) },
            { header: "Event version", kind: "number", cell: (stream) => stream.event_version ?? 1 },
          ]}
        />
      </Card>
      {Boolean(manifest.endpoints?.length) && (
        <Card title="Endpoints" description="The systems that this version can call.">
          {manifest.endpoints?.join(", ")}
        </Card>
      )}
      {settings.length > 0 && (
        <Card title="Configuration">
          <Json value={manifest.config} />
        </Card>
      )}
      {differences.length > 0 && (
        <Card title="Expected differences" description="A rehearsal tolerates these." flush>
          <Table
            label="Expected differences"
            rows={differences}
            rowKey={(_difference, position) => position}
            columns={[
              { header: "Location", cell: ({ at }) => <code>{at}</code> },
              { header: "Condition", cell: ({ when }) => (when ? <code>{when}</code> : "Always") },
            ]}
          />
        </Card>
      )}
      {moves.map((move) => {
        const code = (text?: string | null): ReactNode => (text ? <code>{text}</code> : undefined);
        return (
          <Card key={`${move.from} ${move.to}`} title={`Move from ${move.from} to ${move.to}`}>
            <Facts
              items={[
                ["Since version", move.since ?? manifest.version],
                ["Fields", code(move.fields?.join(", "))],
                ["Key program", code(move.key)],
                ["Document program", code(move.document)],
                ["Document query", code(move.query)],
                ["Reverse key program", code(move.back_key)],
                ["Reverse document program", code(move.back)],
                ["Reverse document query", code(move.back_query)],
              ]}
            />
          </Card>
        );
      })}
    </div>
  );
}
