import { Plus, X } from "lucide-react";
import { useState, type ReactNode } from "react";
import { api } from "../../api/client";
import type { Schemas } from "../../api/types";
import { Action, Field, Table } from "../../components";
import { plural } from "../../format";
import { cli } from "../../format/shell";
import { RIGHTS } from "./rights";

type Role = Schemas["RoleRecord"];

interface RoleProps {
  role: Role;
  disabledReason?: string;
}

const HOLDER_ROUTE = "/v1/roles/{role}/holders/{holder}";
const NAME = /^[a-z][a-z0-9_-]*$/;
const NAME_RULE = "Start with a letter, and use only a-z, 0-9, - and _.";

function holderCommand(verb: string, role: string, holder: string): string {
  return cli("role", verb, role, holder.startsWith("-") && "--", holder);
}

function GrantReference(): ReactNode {
  return (
    <details>
      <summary>Available permissions</summary>
      <Table
        label="Available permissions"
        rows={RIGHTS}
        rowKey={({ right }) => right}
        columns={[
          { header: "Grant", kind: "nowrap", cell: ({ right, names }) => <code>{[right, ...names].join(" ")}</code> },
          { header: "Purpose", cell: ({ allows }) => allows },
        ]}
      />
    </details>
  );
}

/** Edits `role`, or creates a role if there is none. */
export function SetRole({ role, disabledReason }: Partial<RoleProps>): ReactNode {
  const [form, setForm] = useState({ name: "", text: "", base: role });
  const { name, text, base } = form;
  const lines = text.split("\n").map((line) => line.trim());
  const grants = lines.filter((line) => line !== "");
  const isNamed = NAME.test(name);

  const save = async (): Promise<void> => {
    // The route has no precondition, and would silently replace a role that the user has not seen.
    const stored = (await api.get("/v1/roles")).roles.find((candidate) => candidate.name === name);
    if (stored?.grants.join("\n") !== base?.grants.join("\n")) {
      const changed = "The role changed after you opened this dialog, so it was not saved. Cancel, and review it.";
      throw new Error(base ? changed : `The role ${name} already exists. Choose another name.`);
    }
    await api.put("/v1/roles/{role}", { path: { role: name }, body: { grants } });
  };
  return (
    <Action
      label={role ? "Edit" : "New role"}
      accessibleLabel={role && `Edit ${role.name}`}
      title={role ? `Edit the role ${role.name}` : "New role"}
      submitLabel={role ? "Save" : "Create"}
      variant={role ? "default" : "primary"}
      icon={role ? undefined : Plus}
      small={role !== undefined}
      permission="administer"
      disabledReason={disabledReason}
      invalidReason={isNamed ? undefined : "Enter a valid name."}
      undo={{
        possible: true,
        detail: role
          ? "You can restore the previous grants. The change applies to all holders at once."
          : "You can delete the role.",
      }}
      command={cli("role", "set", name || "NAME", ...grants.map((grant) => ["--grant", grant]))}
      run={save}
      success={`The role ${name} was saved.`}
      onOpenChange={(isOpen) =>
        isOpen && setForm({ name: role?.name ?? "", text: role?.grants.join("\n") ?? "", base: role })
      }
    >
      {!role && (
        <Field label="Name" hint={NAME_RULE} error={name === "" || isNamed ? undefined : NAME_RULE}>
          <input spellCheck={false} value={name} onChange={({ target }) => setForm({ ...form, name: target.value })} />
        </Field>
      )}
      <Field
        label="Grants"
        hint="One on each line. A name that ends in * matches a prefix, and an omitted name matches all."
      >
        <textarea
          rows={5}
          spellCheck={false}
          placeholder={"read ledger accounts\nsend ledger transfer\nsend documents write.books"}
          value={text}
          onChange={({ target }) => setForm({ ...form, text: target.value })}
        />
      </Field>
      <GrantReference />
    </Action>
  );
}

export function DeleteRole({ role, disabledReason }: RoleProps): ReactNode {
  return (
    <Action
      label="Delete"
      accessibleLabel={`Delete ${role.name}`}
      title={`Delete the role ${role.name}`}
      variant="danger"
      small
      permission="administer"
      disabledReason={disabledReason}
      undo={{ possible: false, detail: "The role’s grants and its list of holders are not retained." }}
      command={cli("role", "remove", role.name)}
      run={() => api.delete("/v1/roles/{role}", { path: { role: role.name } })}
      success={`The role ${role.name} was deleted.`}
    >
      {role.holders.length === 0 ? (
        <p>The role has no holders.</p>
      ) : (
        <p>
          This removes its grants from {plural(role.holders.length, "holder")}: {role.holders.join(", ")}.
        </p>
      )}
    </Action>
  );
}

export function GrantRole({ role, disabledReason }: RoleProps): ReactNode {
  const [holder, setHolder] = useState("");
  return (
    <Action
      label="Grant"
      accessibleLabel={`Grant ${role.name}`}
      title={`Grant the role ${role.name}`}
      small
      permission="administer"
      disabledReason={disabledReason}
      invalidReason={holder === "" ? "Enter a principal or a group." : undefined}
      undo={{ possible: true, detail: "You can revoke the role." }}
      command={holderCommand("grant", role.name, holder || "HOLDER")}
      run={() => api.put(HOLDER_ROUTE, { path: { role: role.name, holder } })}
      success={`${holder} now has the role ${role.name}.`}
      onOpenChange={(isOpen) => isOpen && setHolder("")}
    >
      <Field
        label="Holder"
        hint="A principal, or group:NAME. The principal anonymous is every client without credentials."
      >
        <input spellCheck={false} value={holder} onChange={({ target }) => setHolder(target.value)} />
      </Field>
    </Action>
  );
}

export function RevokeRole({ role, holder, disabledReason }: RoleProps & { holder: string }): ReactNode {
  return (
    <Action
      label=""
      accessibleLabel={`Revoke ${role.name} from ${holder}`}
      title={`Revoke the role ${role.name}`}
      submitLabel="Revoke"
      variant="quiet"
      icon={X}
      small
      permission="administer"
      disabledReason={disabledReason}
      undo={{ possible: true, detail: "You can grant the role again." }}
      command={holderCommand("revoke", role.name, holder)}
      run={() => api.delete(HOLDER_ROUTE, { path: { role: role.name, holder } })}
      success={`${holder} no longer has the role ${role.name}.`}
    >
      <p>
        <strong>{holder}</strong> immediately loses the role’s grants, unless another role provides them.
      </p>
    </Action>
  );
}
