import { Plus } from "lucide-react";
import { useState, type ReactNode } from "react";
import { nodeNow } from "../../activity/clock";
import { api } from "../../api/client";
import { Action, Button, Checkbox, CopyButton, Dialog, Field, Notice } from "../../components";
import { plural } from "../../format";
import { cli } from "../../format/shell";
import { DAY_MS } from "./Expiry";

const LIFETIMES_DAYS = [1, 7, 30, 90, 365];
const EMPTY_FORM = { principal: "", roles: [] as string[], days: 90 };

function SecretDialog({ secret, onClose }: { secret: string; onClose: () => void }): ReactNode {
  return (
    <Dialog title="The token was created" onClose={onClose}>
      <div className="dialog-body stack">
        <Notice tone="warning" title="Copy the token now.">
          The cluster stores only its hash, so it cannot be shown again.
        </Notice>
        <div className="cli" role="group" aria-label="New token">
          <code tabIndex={0}>{secret}</code>
          <CopyButton text={secret} label="Copy token" />
        </div>
      </div>
      <div className="dialog-footer row row-end">
        <Button variant="primary" onClick={onClose}>
          Done
        </Button>
      </div>
    </Dialog>
  );
}

export function CreateToken({
  roleNames,
  disabledReason,
}: {
  roleNames: string[];
  disabledReason?: string;
}): ReactNode {
  const [form, setForm] = useState(EMPTY_FORM);
  const [secret, setSecret] = useState<string>();
  const { principal, roles, days } = form;
  const create = async (): Promise<void> => {
    const body = { principal, roles, expires_at_ms: days > 0 ? Math.round(nodeNow()) + days * DAY_MS : undefined };
    // The secret is not returned, because the mutation cache would then hold it.
    setSecret((await api.post("/v1/tokens", { body })).token);
  };
  const toggle = (role: string, isChosen: boolean): void =>
    setForm({ ...form, roles: isChosen ? [...roles, role] : roles.filter((other) => other !== role) });
  const flags = [...roles.flatMap((role) => ["--role", role]), ...(days > 0 ? ["--expires", `${days}d`] : [])];
  const [isFormOpen, setIsFormOpen] = useState(false);
  const onOpenChange = (isOpen: boolean): void => {
    setIsFormOpen(isOpen);
    setForm(EMPTY_FORM);
  };
  return (
    <>
      <Action
        label="New token"
        title="New token"
        submitLabel="Create"
        variant="primary"
        icon={Plus}
        permission="administer"
        disabledReason={disabledReason}
        invalidReason={principal === "" ? "Enter a principal." : undefined}
        undo={{ possible: true, detail: "You can revoke the token, and revoke the roles from its principal." }}
        command={cli("token", "create", flags, principal.startsWith("-") && "--", principal || "PRINCIPAL")}
        run={create}
        onOpenChange={onOpenChange}
      >
        <Field label="Principal" hint="The program or person that the token authenticates.">
          <input
            spellCheck={false}
            value={principal}
            onChange={({ target }) => setForm({ ...form, principal: target.value })}
          />
        </Field>
        <fieldset className="security-roles">
          <legend>Roles</legend>
          {roleNames.map((role) => (
            <Checkbox
              key={role}
              label={role}
              checked={roles.includes(role)}
              onChange={(checked) => toggle(role, checked)}
            />
          ))}
          <p className="field-note">
            Roles belong to the principal. The token also has the principal’s existing roles, and the principal’s other
            tokens gain these.
          </p>
        </fieldset>
        <Field label="Expires">
          <select value={days} onChange={({ target }) => setForm({ ...form, days: Number(target.value) })}>
            {LIFETIMES_DAYS.map((lifetime) => (
              <option key={lifetime} value={lifetime}>
                After {plural(lifetime, "day")}
              </option>
            ))}
            <option value={0}>Never</option>
          </select>
        </Field>
      </Action>
      {secret !== undefined && !isFormOpen && <SecretDialog secret={secret} onClose={() => setSecret(undefined)} />}
    </>
  );
}
