import "./shell.css";
import { focusManager } from "@tanstack/react-query";
import { useEffect, useRef, type ReactNode } from "react";
import { Route, Routes, useLocation } from "react-router";
import { useHistoryRecorder } from "../activity/history";
import { useStatus } from "../api/cluster";
import { hasCode } from "../api/error";
import { currentToken } from "../api/token";
import { NotFound } from "../components";
import { IsSuspended } from "../components/Dialog";
import { Toasts } from "../components/Toasts";
import { Banners } from "./Banners";
import { ErrorBoundary } from "./ErrorBoundary";
import { SECTIONS } from "./sections";
import { useSessionGeneration } from "./session";
import { Sidebar } from "./Sidebar";
import { SignInPage } from "./SignIn";

export function App(): ReactNode {
  return <Session key={useSessionGeneration()} />;
}

/** Shows the console, or the sign-in page if the node rejects the user. */
function Session(): ReactNode {
  const status = useStatus();
  // A query without data clears its error at each attempt, which must not replace a half-filled sign-in form.
  const rejection = useRef<Error>(undefined);
  if (hasCode(status.error, "unauthenticated", "permission_denied")) {
    rejection.current = status.error;
  } else if (status.isSuccess) {
    rejection.current = undefined;
  }
  const error = rejection.current;
  // If a token expires, the console is only hidden, so that its forms keep their text until the user signs in again.
  const isSuspended = error !== undefined && currentToken() !== undefined && status.data !== undefined;
  useEffect(() => {
    // This pauses all polling, as in a hidden tab. The node would record each rejected request.
    focusManager.setFocused(isSuspended ? false : undefined);
    return () => focusManager.setFocused(undefined);
  }, [isSuspended]);

  if (!error && !status.isFetched) {
    return <main className="centered muted">Connecting…</main>;
  }
  return (
    <>
      {(!error || isSuspended) && (
        <IsSuspended value={isSuspended}>
          <div hidden={isSuspended}>
            <Frame />
          </div>
        </IsSuspended>
      )}
      {error && <SignInPage error={error} />}
    </>
  );
}

function HistoryRecorder(): null {
  useHistoryRecorder();
  return null;
}

function Frame(): ReactNode {
  const { pathname } = useLocation();
  const main = useRef<HTMLElement>(null);
  const shownPath = useRef(pathname);
  useEffect(() => {
    scrollTo(0, 0);
    // If the link that had the focus is gone, keyboard navigation continues at the start of the new page.
    if (document.activeElement === document.body && pathname !== shownPath.current) {
      main.current?.focus({ preventScroll: true });
    }
    shownPath.current = pathname;
  }, [pathname]);
  return (
    <div className="frame">
      <HistoryRecorder />
      <button type="button" className="skip-link" onClick={() => main.current?.focus()}>
        Skip to content
      </button>
      <Sidebar />
      <main ref={main} tabIndex={-1}>
        <Banners />
        <ErrorBoundary resetKey={pathname}>
          <Routes>
            {SECTIONS.map(({ path, Section }) => (
              <Route key={path} path={path === "/" ? path : `${path}/*`} element={<Section />} />
            ))}
            <Route path="*" element={<NotFound />} />
          </Routes>
        </ErrorBoundary>
      </main>
      <Toasts />
    </div>
  );
}
