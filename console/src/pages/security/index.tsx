import "./security.css";
import type { ReactNode } from "react";
import { Route, Routes } from "react-router";
import { NotFound, Page, Tabs } from "../../components";
import { Permitted } from "../../components/Permitted";
import { cli } from "../../format/shell";
import { Access } from "./Access";
import { AuditLog } from "./AuditLog";
import { Certificates } from "./Certificates";
import { RejectedClients } from "./RejectedClients";
import { Roles } from "./Roles";
import { Tokens } from "./Tokens";

interface View {
  path: string;
  label: string;
  command: string;
  Content: () => ReactNode;
  /** For a view that only administrators may read, the purpose of that permission. */
  restricted?: string;
}

const VIEWS: View[] = [
  { path: "", label: "Access", command: cli("access", "show"), Content: Access },
  { path: "/roles", label: "Roles", command: cli("role", "list"), Content: Roles, restricted: "view roles" },
  { path: "/tokens", label: "Tokens", command: cli("token", "list"), Content: Tokens, restricted: "view tokens" },
  { path: "/tls", label: "Certificates", command: cli("tls", "show"), Content: Certificates },
  { path: "/audit", label: "Audit log", command: cli("audit"), Content: AuditLog, restricted: "read the audit log" },
  {
    path: "/rejected",
    label: "Rejected clients",
    command: cli("audit", "--refused"),
    Content: RejectedClients,
    restricted: "view rejected clients",
  },
];

function SecurityPage({ view: { command, Content, restricted } }: { view: View }): ReactNode {
  return (
    <Page title="Security" command={command}>
      <Tabs tabs={VIEWS.map(({ label, path }) => [label, `/security${path}`])} />
      {restricted === undefined ? (
        <Content />
      ) : (
        <Permitted permission="administer" purpose={restricted}>
          <Content />
        </Permitted>
      )}
    </Page>
  );
}

export function SecuritySection(): ReactNode {
  return (
    <Routes>
      {VIEWS.map((view) => (
        <Route key={view.path} path={view.path || "/"} element={<SecurityPage view={view} />} />
      ))}
      <Route path="*" element={<NotFound />} />
    </Routes>
  );
}
