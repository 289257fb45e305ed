import type { ReactNode } from "react";
import { Cli, Notice } from "../../components";
import { cli } from "../../format/shell";
import { SignInButton } from "../../shell/SignIn";
import { useAdministratorReason } from "./administrator";

/** Explains how to become an administrator, if credentials are optional and the user is not one. */
export function AdministratorNotice(): ReactNode {
  const reason = useAdministratorReason();
  if (reason === undefined) {
    return null;
  }
  return (
    <Notice tone="info" title={reason}>
      <div className="stack">
        <p>
          Otherwise, any client could lock out the others. If the cluster has no administrator yet, run this command on
          a member’s machine, and sign in with the token that it prints.
        </p>
        <div className="security-bootstrap">
          <Cli command={cli("access", "bootstrap", "--data", "DATA_DIRECTORY")} />
          <SignInButton />
        </div>
      </div>
    </Notice>
  );
}
