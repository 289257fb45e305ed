import type { ReactNode } from "react";
import { Badge } from "../../components";
import type { Application } from "./manifest";

export function StatusBadge({ application }: { application: Application }): ReactNode {
  if (application.in_force != null) {
    return <Badge tone="good">Version {application.in_force}</Badge>;
  }
  return <Badge>{application.removed ? "Removed" : "No active version"}</Badge>;
}
