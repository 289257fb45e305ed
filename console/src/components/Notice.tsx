import { CircleAlert, CircleCheck, Info, TriangleAlert } from "lucide-react";
import type { ReactNode } from "react";
import { ApiError, messageOf } from "../api/error";
import { sentence } from "../format";
import type { Tone } from "./Badge";

const ICONS = { neutral: Info, info: Info, good: CircleCheck, warning: TriangleAlert, danger: CircleAlert };

interface NoticeProps {
  tone: Tone;
  title?: ReactNode;
  /** Makes screen readers announce the notice when it appears. */
  alert?: boolean;
  children?: ReactNode;
}

export function Notice({ tone, title, alert, children }: NoticeProps): ReactNode {
  const Icon = ICONS[tone];
  return (
    <div className={`notice tone-${tone}`} role={alert ? "alert" : undefined}>
      <Icon size={16} aria-hidden />
      <div>
        {title && <strong>{title}</strong>}
        {children && <div className="notice-body">{children}</div>}
      </div>
    </div>
  );
}

/** Shows a message from the server as text, with the parts in backticks as code. */
export function Message({ text }: { text: string }): ReactNode {
  const parts = sentence(text).split(/`([^`]+)`/);
  return parts.map((part, position) => (position % 2 === 1 ? <code key={position}>{part}</code> : part));
}

export function ErrorNotice({ error, title }: { error: unknown; title?: string }): ReactNode {
  return (
    <Notice tone="danger" title={title} alert>
      <Message text={messageOf(error)} />
      {error instanceof ApiError && error.status > 0 && <code className="error-code">{error.code}</code>}
    </Notice>
  );
}
