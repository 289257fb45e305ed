import { BookOpen, LogOut, Moon, Sun, UserRound } from "lucide-react";
import type { ReactNode } from "react";
import { NavLink } from "react-router";
import { apiUrl } from "../api/client";
import { isInProgress, useAccess, useAllChanges, useHealth, useStatus } from "../api/cluster";
import { currentToken } from "../api/token";
import { Button, type Tone } from "../components";
import { conditionOf } from "./condition";
import { SECTIONS } from "./sections";
import { signOut } from "./session";
import { SignInButton } from "./SignIn";
import { chooseTheme, useTheme } from "./theme";

function useCondition(): [Tone, string] {
  const status = useStatus();
  const health = useHealth();
  if (!status.isSuccess) {
    return ["danger", "Disconnected"];
  }
  if (!health.isSuccess) {
    return ["neutral", "Health unknown"];
  }
  return conditionOf(health.data);
}

export function Sidebar(): ReactNode {
  const status = useStatus().data;
  const user = useAccess().data?.you;
  const inProgress = useAllChanges().data?.changes.filter(isInProgress).length ?? 0;
  const [tone, condition] = useCondition();
  const otherTheme = useTheme() === "dark" ? "light" : "dark";
  return (
    <aside className="sidebar">
      <div className="brand">
        <img src="icon.svg" alt="" width={26} height={26} />
        Seachange
      </div>
      <div className="sidebar-cluster">
        <strong>
          <i className={`dot text-${tone}`} />
          {condition}
        </strong>
        {status && (
          <span className="truncate">
            Node {status.name} · {status.binary}
          </span>
        )}
      </div>
      <nav aria-label="Sections">
        {SECTIONS.map(({ path, label, Icon }) => (
          <NavLink key={path} to={path}>
            <Icon size={16} aria-hidden />
            {label}
            {path === "/changes" && inProgress > 0 && (
              <span className="sidebar-count">
                {inProgress}
                <span className="visually-hidden"> in progress</span>
              </span>
            )}
          </NavLink>
        ))}
      </nav>
      <div className="sidebar-footer">
        <a href={apiUrl("/v1/docs")} target="_blank" rel="noreferrer">
          <BookOpen size={16} aria-hidden />
          API reference
        </a>
        <div className="sidebar-user">
          <UserRound size={16} aria-hidden />
          <span className="truncate" title={user}>
            {user ?? "…"}
          </span>
        </div>
        <div className="row row-spread">
          {currentToken() === undefined ? (
            <SignInButton small />
          ) : (
            <Button small icon={LogOut} onClick={signOut}>
              Sign out
            </Button>
          )}
          <Button
            small
            icon={otherTheme === "dark" ? Moon : Sun}
            aria-label={`Use the ${otherTheme} theme`}
            onClick={() => chooseTheme(otherTheme)}
          />
        </div>
      </div>
    </aside>
  );
}
