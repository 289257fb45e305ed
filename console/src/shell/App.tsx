import "./shell.css";
import { useEffect, useRef, type ReactNode } from "react";
import { Route, Routes, useLocation } from "react-router";
import { useHistoryRecorder } from "../activity/history";
import { useStatus } from "../api/cluster";
import { hasCode } from "../api/error";
import { NotFound } from "../components";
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
  if (rejection.current) {
    return <SignInPage error={rejection.current} />;
  }
  if (!status.isFetched) {
    return <main className="centered muted">Connecting…</main>;
  }
  return <Frame />;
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
