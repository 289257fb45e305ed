import { ChevronRight, SearchX } from "lucide-react";
import { useEffect, type ReactNode } from "react";
import { Link, NavLink } from "react-router";
import { Card } from "./Card";
import { Cli } from "./Cli";
import { Empty } from "./Loaded";

interface PageProps {
  title: string;
  /** Badges beside the title. */
  badges?: ReactNode;
  description?: ReactNode;
  /** The pages above this one. */
  parents?: [label: string, to: string][];
  actions?: ReactNode;
  /** The command that prints what the page shows. */
  command?: string;
  children: ReactNode;
}

export function Page({ title, badges, description, parents, actions, command, children }: PageProps): ReactNode {
  useEffect(() => {
    document.title = `${title} · Seachange`;
  }, [title]);
  return (
    <div className="page">
      <header className="page-header">
        <div>
          {parents && (
            <nav className="breadcrumbs" aria-label="Breadcrumbs">
              {parents.map(([label, to]) => (
                <span key={to}>
                  <Link to={to}>{label}</Link>
                  <ChevronRight size={13} aria-hidden />
                </span>
              ))}
            </nav>
          )}
          <div className="row">
            <h1>{title}</h1>
            {badges}
          </div>
          {description && <p className="muted">{description}</p>}
        </div>
        {actions && <div className="row row-end page-actions">{actions}</div>}
      </header>
      {children}
      {command !== undefined && <Cli command={command} />}
    </div>
  );
}

/** Links to a page's views. Each `to` is an absolute path, and its tab is selected only at exactly that path. */
export function Tabs({ tabs }: { tabs: [label: ReactNode, to: string][] }): ReactNode {
  return (
    <nav className="tabs" aria-label="Views">
      {tabs.map(([label, to]) => (
        <NavLink key={to} to={to} end>
          {label}
        </NavLink>
      ))}
    </nav>
  );
}

export function NotFound(): ReactNode {
  return (
    <Page title="Page not found">
      <Card>
        <Empty icon={SearchX} title="The console has no page at this address">
          <Link to="/">Go to the overview</Link>
        </Empty>
      </Card>
    </Page>
  );
}
