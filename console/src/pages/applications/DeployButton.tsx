import { Upload } from "lucide-react";
import type { ReactNode } from "react";
import { useNavigate } from "react-router";
import { usePermission } from "../../api/permission";
import { Button } from "../../components";
import { INSTALL_PATH, pathOf, type Application } from "./manifest";

interface DeployButtonProps {
  /** The application to upgrade. Without one, the button installs a new application. */
  application?: Application;
  /** Makes the button fit a table row. */
  inRow?: boolean;
}

/** Opens the page that uploads a package. */
export function DeployButton({ application, inRow }: DeployButtonProps): ReactNode {
  const navigate = useNavigate();
  const permission = usePermission(application ? `change ${application.name}` : "change");
  const verb = application?.in_force == null ? "Install" : "Upgrade";
  return (
    <Button
      variant={application && !inRow ? "primary" : "default"}
      icon={Upload}
      small={inRow}
      aria-label={inRow ? `${verb} ${application?.name}` : undefined}
      disabled={permission.isPending}
      disabledReason={permission.reason}
      onClick={() => void navigate(application ? pathOf(application.name, "/upgrade") : INSTALL_PATH)}
    >
      {application ? verb : "Install application"}
    </Button>
  );
}
