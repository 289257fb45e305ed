import type { UseQueryResult } from "@tanstack/react-query";
import { Inbox, type LucideIcon } from "lucide-react";
import { useRef, type ReactNode } from "react";
import { ApiError } from "../api/error";
import { ErrorNotice } from "./Notice";

export function Loading(): ReactNode {
  return (
    <div className="loading" role="status" aria-label="Loading">
      <span />
      <span />
      <span />
    </div>
  );
}

interface LoadedProps<T> {
  query: UseQueryResult<T>;
  children: (data: T) => ReactNode;
}

/** Shows a query's loading state, error or data. After a transient error, it shows the last data with a warning. */
export function Loaded<T>({ query, children }: LoadedProps<T>): ReactNode {
  // A query without data clears its error at each poll. Keep the error on the screen until the poll has a result.
  const lastError = useRef<Error | null>(null);
  if (query.error || !query.isPending || query.errorUpdateCount === 0) {
    lastError.current = query.error;
  }
  const error = lastError.current;
  // After status 401, the user can sign in again, and expects the forms below to have kept their text.
  const isRejected =
    error instanceof ApiError && error.status >= 400 && error.status < 500 && ![401, 429].includes(error.status);
  if (error && (query.data === undefined || isRejected)) {
    return (
      <div className="load-error">
        <ErrorNotice error={error} title="This could not be loaded." />
      </div>
    );
  }
  if (query.data === undefined) {
    return <Loading />;
  }
  return (
    <>
      {error && <p className="stale">This may be out of date, because the last update failed: {error.message}</p>}
      {children(query.data)}
    </>
  );
}

interface EmptyProps {
  title: string;
  icon?: LucideIcon;
  children?: ReactNode;
}

export function Empty({ title, icon: Icon = Inbox, children }: EmptyProps): ReactNode {
  return (
    <div className="empty">
      <Icon size={26} strokeWidth={1.5} aria-hidden />
      <strong>{title}</strong>
      {children && <div className="stack">{children}</div>}
    </div>
  );
}
