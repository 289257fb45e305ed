import { useEffect, useRef, type ReactNode } from "react";
import { Link } from "react-router";
import { useHealth, useStatus } from "../api/cluster";
import { refresh } from "../api/query";
import { Message, Notice } from "../components";

/** Reports the conditions that affect every page. */
export function Banners(): ReactNode {
  const status = useStatus();
  const health = useHealth().data;
  const isDisconnected = !status.isSuccess;
  const firstRelease = useRef<string>(undefined);
  firstRelease.current ??= status.data?.binary;
  useEffect(() => (isDisconnected ? refresh : undefined), [isDisconnected]);

  if (isDisconnected) {
    return (
      <div className="banners">
        <Notice tone="danger" title="Connection lost. Reconnecting…" alert>
          {status.error && <Message text={status.error.message} />} The data below may be out of date.
        </Notice>
      </div>
    );
  }
  const { overview } = health ?? {};
  const voters = overview?.members.filter((member) => member.voter) ?? [];
  const reachable = voters.filter((member) => member.reachable).length;
  const successor = status.data.served_at ?? [];
  return (
    <div className="banners">
      {overview && overview.leader == null && (
        <Notice
          tone="danger"
          title={reachable * 2 > voters.length ? "The cluster has no leader." : "The quorum is lost."}
          alert
        >
          This node reaches {reachable} of {voters.length} voters. Writes and linearizable reads fail until a majority
          elects a leader. The <Link to="/">overview</Link> lists the remedies.
        </Notice>
      )}
      {successor.length > 0 && (
        <Notice tone="info" title="Another cluster has taken over.">
          This cluster forwards client requests to {successor.join(", ")}. The overview, the members and the{" "}
          <Link to="/migration">migration</Link> are those of this cluster. The other pages show and change its
          successor.
        </Notice>
      )}
      {status.data.binary !== firstRelease.current && (
        <Notice tone="info" title={`The node now runs release ${status.data.binary}.`}>
          Reload the page to use its console.
        </Notice>
      )}
    </div>
  );
}
