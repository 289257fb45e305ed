import { ShieldOff } from "lucide-react";
import type { ReactNode } from "react";
import { useNow } from "../../activity/clock";
import { useApi } from "../../api/query";
import type { Schemas } from "../../api/types";
import { Badge, Card, Empty, Loaded, Notice, Stat, Table } from "../../components";
import { formatDuration, formatTime } from "../../format";
import { DAY_MS, Expiry } from "./Expiry";

type Member = Schemas["MemberTls"];
type Authority = Schemas["CertificateRecord"] & { trustedBy: string[] };

/** The same period as that of the alert `SeachangeCertificateExpires`. */
const NODE_WARNING_DAYS = 14;
/** Replacing a CA takes longer, because every node and client needs a new certificate. */
const AUTHORITY_WARNING_DAYS = 90;

function authoritiesOf(members: Member[]): Authority[] {
  const all = new Map<string, Authority>();
  for (const { name, tls } of members) {
    for (const authority of tls?.authorities ?? []) {
      const trustedBy = [...(all.get(authority.fingerprint)?.trustedBy ?? []), name];
      all.set(authority.fingerprint, { ...authority, trustedBy });
    }
  }
  return [...all.values()];
}

function ExpiryWarning(props: { subject: string; ms: number; warningDays: number; children: ReactNode }): ReactNode {
  const remainingMs = props.ms - useNow();
  if (remainingMs >= props.warningDays * DAY_MS) {
    return null;
  }
  const title = `${props.subject} ${remainingMs > 0 ? "expires" : "expired"} at ${formatTime(props.ms)}.`;
  return (
    <Notice tone={remainingMs > 0 ? "warning" : "danger"} title={title}>
      {props.children}
    </Notice>
  );
}

function Warnings({ members, authorities }: { members: Member[]; authorities: Authority[] }): ReactNode {
  return (
    <>
      {members.map(
        ({ node, name, tls }) =>
          tls?.certificate && (
            <ExpiryWarning
              key={node}
              subject={`The certificate of node ${name}`}
              ms={tls.certificate.expires_ms}
              warningDays={NODE_WARNING_DAYS}
            >
              Members and clients reject an expired certificate. Issue a new one with{" "}
              <code>seachange cert create-node</code>, and replace the node’s certificate and key files.
            </ExpiryWarning>
          ),
      )}
      {authorities.map(({ fingerprint, name, expires_ms: ms }) => (
        <ExpiryWarning key={fingerprint} subject={`The CA “${name}”`} ms={ms} warningDays={AUTHORITY_WARNING_DAYS}>
          Trust a new CA with <code>seachange tls trust</code>, reissue the certificates, and then run{" "}
          <code>seachange tls distrust</code>.
        </ExpiryWarning>
      ))}
    </>
  );
}

function Summary({ members }: { members: Member[] }): ReactNode {
  const certificates = members.flatMap(({ tls }) => tls?.certificate ?? []);
  const isRequired = members.some(({ tls }) => tls?.only);
  const [state, detail] =
    certificates.length > 0
      ? ["Optional", "Plaintext works on loopback, or with --insecure-network"]
      : ["Off", "Traffic is not encrypted"];
  const firstMs = Math.min(...certificates.map(({ expires_ms }) => expires_ms));
  const remainingMs = firstMs - useNow();
  const unknown = members.filter(({ tls }) => !tls).length;
  return (
    <div className="stats">
      <Stat label="TLS" tone={isRequired ? "good" : "warning"} detail={isRequired ? "Nodes reject plaintext" : detail}>
        {isRequired ? "Required" : state}
      </Stat>
      <Stat label="Nodes with a certificate" detail={unknown > 0 && `${unknown} did not respond`}>
        {certificates.length} of {members.length}
      </Stat>
      <Stat label="Next expiry of a node certificate" detail={certificates.length > 0 && formatTime(firstMs)}>
        {certificates.length === 0 ? "–" : remainingMs > 0 ? formatDuration(remainingMs) : "Expired"}
      </Stat>
    </div>
  );
}

function Fingerprint({ value }: { value?: string }): ReactNode {
  return value === undefined ? "–" : <code title={value}>{value}</code>;
}

function NodeTable({ members }: { members: Member[] }): ReactNode {
  const hosts = ({ tls }: Member): ReactNode => {
    if (!tls) {
      return <Badge tone="danger">No response</Badge>;
    }
    return tls.certificate ? tls.certificate.hosts.join(", ") : <Badge>No certificate</Badge>;
  };
  const expiry = ({ tls }: Member): ReactNode =>
    tls?.certificate ? <Expiry ms={tls.certificate.expires_ms} warningDays={NODE_WARNING_DAYS} /> : "–";
  return (
    <Table
      label="Node certificates"
      rows={members}
      rowKey={(member) => member.node}
      columns={[
        { header: "Node", kind: "nowrap", cell: (member) => <strong>{member.name}</strong> },
        { header: "Valid for", kind: "nowrap", cell: hosts },
        { header: "Issuer", kind: "nowrap", cell: ({ tls }) => tls?.certificate?.issuer ?? "–" },
        { header: "Expires", cell: expiry },
        { header: "SHA-256", kind: "wide", cell: ({ tls }) => <Fingerprint value={tls?.certificate?.fingerprint} /> },
      ]}
    />
  );
}

function AuthorityTable({ authorities }: { authorities: Authority[] }): ReactNode {
  return (
    <Table
      label="Certificate authorities"
      rows={authorities}
      rowKey={(authority) => authority.fingerprint}
      empty={
        <Empty icon={ShieldOff} title="No certificate authority is configured">
          <p>
            To enable TLS, create certificates with <code>seachange cert</code>, and start each node with{" "}
            <code>--ca</code> and <code>--certificate</code>.
          </p>
        </Empty>
      }
      columns={[
        { header: "Name", kind: "nowrap", cell: ({ name }) => <strong>{name}</strong> },
        { header: "Trusted by", kind: "nowrap", cell: ({ trustedBy }) => trustedBy.join(", ") },
        { header: "Expires", cell: ({ expires_ms: ms }) => <Expiry ms={ms} warningDays={AUTHORITY_WARNING_DAYS} /> },
        { header: "SHA-256", kind: "wide", cell: ({ fingerprint }) => <Fingerprint value={fingerprint} /> },
      ]}
    />
  );
}

function PlaintextClients({ members }: { members: Member[] }): ReactNode {
  const clients = members.flatMap(({ name, tls }) => tls?.plaintext?.map((client) => ({ ...client, name })) ?? []);
  if (clients.length === 0) {
    return null;
  }
  return (
    <Card
      title="Plaintext clients"
      description="These hosts did not use TLS in the last minute. TLS cannot be required until they do."
      flush
    >
      <Table
        label="Plaintext clients"
        rows={clients}
        rowKey={({ name, host }) => `${name} ${host}`}
        columns={[
          { header: "Host", cell: ({ host }) => <code>{host}</code> },
          { header: "Node", cell: ({ name }) => name },
          { header: "Last request", cell: ({ ago_ms: ms }) => (ms < 1000 ? "just now" : `${formatDuration(ms)} ago`) },
        ]}
      />
    </Card>
  );
}

export function Certificates(): ReactNode {
  return (
    <Loaded query={useApi("/v1/tls/members", undefined, { pollMs: 10_000 })}>
      {({ members }) => {
        const authorities = authoritiesOf(members);
        return (
          <>
            <Summary members={members} />
            <Warnings members={members} authorities={authorities} />
            <Card title="Node certificates" flush>
              <NodeTable members={members} />
            </Card>
            <Card title="Certificate authorities" flush>
              <AuthorityTable authorities={authorities} />
            </Card>
            <PlaintextClients members={members} />
          </>
        );
      }}
    </Loaded>
  );
}
