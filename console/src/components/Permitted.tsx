import { LockKeyhole } from "lucide-react";
import type { ReactNode } from "react";
import { usePermission } from "../api/permission";
import { Card } from "./Card";
import { Empty, Loading } from "./Loaded";

interface PermittedProps {
  permission: string;
  /** What the permission is for, such as "read this table". */
  purpose: string;
  children: ReactNode;
}

/** Shows a view only to a user who may read it. Other users see the reason, and send no request that would be rejected. */
export function Permitted({ permission, purpose, children }: PermittedProps): ReactNode {
  const { isPending, reason } = usePermission(permission);
  if (isPending) {
    return <Loading />;
  }
  if (reason === undefined) {
    return children;
  }
  return (
    <Card>
      <Empty icon={LockKeyhole} title={`You may not ${purpose}`}>
        {reason} An administrator can grant you a role that has it.
      </Empty>
    </Card>
  );
}
