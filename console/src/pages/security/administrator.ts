import { useAccess } from "../../api/cluster";
import { useApi } from "../../api/query";

export const ANONYMOUS = "anonymous";

/**
 * Returns the reason why the user cannot change roles and tokens while credentials are optional. Every permission
 * check succeeds then, but the cluster still accepts these changes only from an administrator.
 */
export function useAdministratorReason(): string | undefined {
  const access = useAccess().data;
  const isOptional = access?.required === false;
  const query = { principal: access?.you ?? "", groups: access?.groups.join() || undefined, right: "administer" };
  const enabled = isOptional && access.you !== ANONYMOUS;
  const check = useApi("/v1/access/check", { query }, { pollMs: 15_000, enabled });
  const isDenied = isOptional && (access.you === ANONYMOUS || check.data?.allowed === false);
  return isDenied
    ? "Only an administrator can change roles and tokens, even while credentials are optional."
    : undefined;
}
