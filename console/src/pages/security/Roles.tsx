import type { ReactNode } from "react";
import { useApi } from "../../api/query";
import type { Schemas } from "../../api/types";
import { Badge, Card, Loaded, Table } from "../../components";
import { useAdministratorReason } from "./administrator";
import { AdministratorNotice } from "./AdministratorNotice";
import { DeleteRole, GrantRole, RevokeRole, SetRole } from "./RoleActions";

type Role = Schemas["RoleRecord"];

function Chips({ items, render }: { items: string[]; render: (item: string) => ReactNode }): ReactNode {
  if (items.length === 0) {
    return <span className="muted">None</span>;
  }
  return (
    <ul className="security-chips">
      {items.map((item) => (
        <li key={item}>{render(item)}</li>
      ))}
    </ul>
  );
}

export function Roles(): ReactNode {
  const list = useApi("/v1/roles", undefined, { pollMs: 5000 });
  const disabledReason = useAdministratorReason();
  const name = (role: Role): ReactNode => (
    <>
      <strong>{role.name}</strong> {role.built_in && <Badge>Built in</Badge>}
    </>
  );
  const holders = (role: Role): ReactNode => (
    <Chips
      items={role.holders}
      render={(holder) => (
        <>
          <span>{holder}</span>
          <RevokeRole role={role} holder={holder} disabledReason={disabledReason} />
        </>
      )}
    />
  );
  const actions = (role: Role): ReactNode => (
    <>
      {!role.built_in && (
        <>
          <DeleteRole role={role} disabledReason={disabledReason} />
          <SetRole role={role} disabledReason={disabledReason} />
        </>
      )}
      <GrantRole role={role} disabledReason={disabledReason} />
    </>
  );
  return (
    <>
      <AdministratorNotice />
      <Card
        title="Roles"
        description="A role is a set of grants. Its holders are principals and groups."
        actions={<SetRole disabledReason={disabledReason} />}
        flush
      >
        <Loaded query={list}>
          {({ roles }) => (
            <Table
              label="Roles"
              rows={roles.toSorted((a, b) => Number(a.built_in) - Number(b.built_in))}
              rowKey={(role) => role.name}
              columns={[
                { header: "Role", kind: "nowrap", cell: name },
                {
                  header: "Grants",
                  cell: (role) => <Chips items={role.grants} render={(grant) => <code>{grant}</code>} />,
                },
                { header: "Holders", cell: holders },
                { header: "Actions", kind: "actions", cell: actions },
              ]}
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}
