import { KeyRound } from "lucide-react";
import { useState, type ReactNode } from "react";
import { api } from "../../api/client";
import { useApi } from "../../api/query";
import type { Schemas } from "../../api/types";
import { Action, Card, Empty, Loaded, Message, Notice, RelativeTime, Table } from "../../components";
import { cli } from "../../format/shell";
import { useAdministratorReason } from "./administrator";
import { AdministratorNotice } from "./AdministratorNotice";
import { CreateToken } from "./CreateToken";
import { Expiry } from "./Expiry";

type Token = Schemas["TokenRecord"];

const POLL = { pollMs: 5000 };
const WARNING_DAYS = 7;

interface RevokeProps {
  token: Token;
  disabledReason?: string;
  onWarnings: (warnings: string[]) => void;
}

function RevokeToken({ token, disabledReason, onWarnings }: RevokeProps): ReactNode {
  const revoke = async (): Promise<void> => {
    const { clusters = [] } = await api.delete("/v1/tokens/{token}", { path: { token: token.id } });
    const missed = clusters.filter(({ applied }) => !applied);
    onWarnings(
      missed.map(
        ({ cluster, addresses, reason }) =>
          `Token ${token.id} was not revoked in cluster ${cluster} (${addresses.join(", ")}): ${reason}`,
      ),
    );
  };
  return (
    <Action
      label="Revoke"
      accessibleLabel={`Revoke token ${token.id}`}
      title={`Revoke token ${token.id}`}
      variant="danger"
      small
      permission="administer"
      disabledReason={disabledReason}
      undo={{ possible: false, detail: "A revoked token cannot be restored. You can create a new one." }}
      command={cli("token", "revoke", token.id)}
      run={revoke}
      success="The token was revoked."
    >
      <p>
        All nodes reject this token of <strong>{token.principal}</strong> from now on, including in requests that are
        still pending. The principal keeps its roles and its other tokens.
      </p>
    </Action>
  );
}

export function Tokens(): ReactNode {
  const list = useApi("/v1/tokens", undefined, POLL);
  const roles = useApi("/v1/roles", undefined, POLL).data?.roles;
  const disabledReason = useAdministratorReason();
  const [warnings, setWarnings] = useState<string[]>([]);
  const addWarnings = (added: string[]): void => setWarnings((shown) => [...shown, ...added]);
  const rolesOf = ({ principal }: Token): string => {
    const names = roles?.filter(({ holders }) => holders.includes(principal)).map(({ name }) => name);
    return names === undefined ? "–" : names.join(", ") || "None";
  };
  const expiry = ({ expires_at_ms: ms }: Token): ReactNode =>
    ms == null ? "Never" : <Expiry ms={ms} warningDays={WARNING_DAYS} />;
  return (
    <>
      <AdministratorNotice />
      {warnings.map((warning) => (
        <Notice key={warning} tone="warning" title="Another cluster may still accept the token.">
          <Message text={warning} />
        </Notice>
      ))}
      <Card
        title="Tokens"
        description="A token authenticates a principal. Its id is not part of its secret."
        actions={<CreateToken roleNames={roles?.map(({ name }) => name) ?? []} disabledReason={disabledReason} />}
        flush
      >
        <Loaded query={list}>
          {({ tokens }) => (
            <Table
              label="Tokens"
              rows={tokens}
              rowKey={(token) => token.id}
              empty={<Empty icon={KeyRound} title="There are no tokens" />}
              columns={[
                { header: "Principal", cell: (token) => <strong>{token.principal}</strong> },
                { header: "Id", kind: "nowrap", cell: (token) => <code>{token.id}</code> },
                { header: "Roles", cell: rolesOf },
                { header: "Created", cell: (token) => <RelativeTime ms={token.made_ms} /> },
                { header: "Expires", cell: expiry },
                {
                  header: "Actions",
                  kind: "actions",
                  cell: (token) => (
                    <RevokeToken token={token} onWarnings={addWarnings} disabledReason={disabledReason} />
                  ),
                },
              ]}
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}
