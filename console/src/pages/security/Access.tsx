import { useQuery } from "@tanstack/react-query";
import type { ReactNode } from "react";
import { Link } from "react-router";
import { api } from "../../api/client";
import { useAccess } from "../../api/cluster";
import { currentToken } from "../../api/token";
import type { Schemas } from "../../api/types";
import { Badge, Card, Cli, Facts, Loaded, Table } from "../../components";
import { cli } from "../../format/shell";
import { ANONYMOUS } from "./administrator";
import { AdministratorNotice } from "./AdministratorNotice";
import { RIGHTS } from "./rights";

type Scope = "all" | "some" | "none";

async function scopeOf({ right, names }: (typeof RIGHTS)[number], signal: AbortSignal): Promise<Scope> {
  const allows = async (words: string[]): Promise<boolean> =>
    (await api.get("/v1/access/allowed", { query: { right: words.join(" ") }, signal })).allowed;
  if (await allows([right, ...names.map(() => "*")])) {
    return "all";
  }
  return names.length > 0 && (await allows([right])) ? "some" : "none";
}

const SCOPES: Record<Scope, ReactNode> = {
  all: <Badge tone="good">Allowed</Badge>,
  some: <Badge tone="info">Some resources</Badge>,
  none: <Badge>Not allowed</Badge>,
};

function Permissions(): ReactNode {
  const scopes = useQuery({
    queryKey: ["security", "scopes"],
    queryFn: ({ signal }) =>
      Promise.all(RIGHTS.map(async (right) => ({ ...right, scope: await scopeOf(right, signal) }))),
    refetchInterval: 60_000,
  });
  return (
    <Card title="Your permissions" flush>
      <Loaded query={scopes}>
        {(rows) => (
          <Table
            label="Your permissions"
            rows={rows}
            rowKey={(row) => row.right}
            columns={[
              { header: "Permission", cell: (row) => <code>{row.right}</code> },
              { header: "Purpose", cell: (row) => row.allows },
              { header: "Status", cell: (row) => SCOPES[row.scope] },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

function Identity({ access }: { access: Schemas["AccessInfo"] }): ReactNode {
  const otherwise = access.you === ANONYMOUS ? "None" : "A client certificate, or a token that a proxy adds";
  return (
    <Card title="Your identity">
      <Facts
        items={[
          ["Principal", <strong>{access.you}</strong>],
          ["Groups", access.groups.join(", ") || "None"],
          ["Credentials", currentToken() === undefined ? otherwise : "A token, which is only in this tab’s memory"],
        ]}
      />
    </Card>
  );
}

function Enforcement({ required }: { required: boolean }): ReactNode {
  return (
    <Card
      title="Access control"
      actions={
        required ? <Badge tone="good">Credentials required</Badge> : <Badge tone="warning">Credentials optional</Badge>
      }
    >
      {required ? (
        <p>
          Roles are enforced. A client without credentials has only the roles of the principal <code>{ANONYMOUS}</code>.
        </p>
      ) : (
        <>
          <p>
            Roles are not enforced: every client that can connect may read and change all data. Review the{" "}
            <Link to="/security/rejected">clients that would be rejected</Link>, and then run this command as an
            administrator.
          </p>
          <Cli command={cli("access", "require")} />
        </>
      )}
    </Card>
  );
}

export function Access(): ReactNode {
  return (
    <Loaded query={useAccess()}>
      {(access) => (
        <>
          <div className="columns security-cards">
            <Identity access={access} />
            <Enforcement required={access.required} />
          </div>
          <AdministratorNotice />
          {access.required && <Permissions />}
        </>
      )}
    </Loaded>
  );
}
