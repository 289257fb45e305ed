import { useId, type ReactNode } from "react";
import type { Tone } from "./Badge";

interface CardProps {
  title?: ReactNode;
  description?: ReactNode;
  actions?: ReactNode;
  /** Removes the padding, for a table. */
  flush?: boolean;
  children: ReactNode;
}

export function Card({ title, description, actions, flush, children }: CardProps): ReactNode {
  const titleId = useId();
  return (
    <section className="card" aria-labelledby={title ? titleId : undefined}>
      {(title ?? actions) && (
        <header className="card-header">
          <div>
            {title && <h2 id={titleId}>{title}</h2>}
            {description && <p className="muted">{description}</p>}
          </div>
          {actions && <div className="row">{actions}</div>}
        </header>
      )}
      <div className={flush ? "card-flush" : "card-body stack"}>{children}</div>
    </section>
  );
}

interface StatProps {
  label: string;
  detail?: ReactNode;
  tone?: Tone;
  children: ReactNode;
}

/** A headline figure. Put several in a `<div className="stats">`. */
export function Stat({ label, detail, tone, children }: StatProps): ReactNode {
  return (
    <div className="card stat" role="group" aria-label={label}>
      <div className="stat-label">{label}</div>
      <div className={tone ? `stat-value text-${tone}` : "stat-value"}>{children}</div>
      {detail && <div className="stat-detail">{detail}</div>}
    </div>
  );
}

/** A list of labelled values. It omits those that are `undefined`, `null` or `false`. */
export function Facts({ items }: { items: [label: string, value: ReactNode][] }): ReactNode {
  const present = items.filter(([, value]) => value != null && value !== false);
  return (
    <dl className="facts">
      {present.map(([label, value]) => (
        <div key={label}>
          <dt>{label}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}
