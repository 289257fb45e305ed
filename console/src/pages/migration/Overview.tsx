import { ArrowLeftRight } from "lucide-react";
import type { ReactNode } from "react";
import { useSearchParams } from "react-router";
import type { Schemas } from "../../api/types";
import { Card, Cli, Empty, Loading, Page } from "../../components";
import { cli } from "../../format/shell";
import { Clusters } from "./Clusters";
import { CopyCard } from "./CopyCard";
import { History } from "./History";
import { atThisCluster, isRunning, isSuccessor, useIncoming, usePair, type Local } from "./pair";
import { Situation } from "./Situation";

/**
 * Returns the other cluster that the URL selects, or else the most relevant one. Behind a gateway, the URL can name
 * this cluster, because the gateway moves to the cluster that takes over.
 */
export function useSelectedPeer({ peers, migrations, takeovers, status }: Local): Schemas["PeerCluster"] | undefined {
  const [parameters] = useSearchParams();
  const earlier = [...migrations, ...takeovers].map(({ cluster }) => cluster);
  const preferred = [
    parameters.get("cluster"),
    takeovers.findLast((takeover) => isRunning(takeover) || takeover.stage === "switched")?.cluster,
    migrations.findLast(isRunning)?.cluster,
    peers.find((peer) => isSuccessor(peer, status))?.cluster,
    // A cluster that this one has never copied from is copying from this one.
    peers.find(({ cluster }) => !earlier.includes(cluster))?.cluster,
    ...earlier.toReversed(),
  ];
  return preferred.map((id) => peers.find(({ cluster }) => cluster === id)).find(Boolean);
}

interface PairViewProps {
  local: Local;
  peer: Schemas["PeerCluster"];
  /** Replaces the list of running migrations. */
  children?: ReactNode;
}

export function PairView({ local, peer, children }: PairViewProps): ReactNode {
  const pair = usePair(local, peer);
  const at = atThisCluster(local.status);
  if (!pair.remote.isFetched) {
    return <Loading />;
  }
  return (
    <>
      <Situation pair={pair} />
      <Clusters pair={pair} />
      {children ??
        pair.copies.map((copy) => <CopyCard key={`${copy.isIncoming} ${copy.details.id}`} copy={copy} at={at} />)}
    </>
  );
}

function Introduction({ local }: { local: Local }): ReactNode {
  return (
    <Card>
      <Empty icon={ArrowLeftRight} title="No migration involves another cluster">
        <p>
          A migration is a blue/green deployment of a whole cluster. A new cluster copies the data of a running one,
          verifies the copy, and takes over its clients. You can revert until you finalize.
        </p>
        <p>Start it with the CLI, and then follow it here, in either cluster. To copy data into this cluster, run:</p>
        <Cli
          command={cli(
            "migrate",
            "start",
            "--from",
            "HOST:PORT",
            "--app",
            "APP",
            "--follow",
            atThisCluster(local.status),
          )}
        />
      </Empty>
    </Card>
  );
}

export function Overview({ local }: { local: Local }): ReactNode {
  const peer = useSelectedPeer(local);
  const [, setParameters] = useSearchParams();
  const fromKafka = local.migrations.filter((it) => it.kafka != null && (isRunning(it) || it.stage === "switched"));
  const [copy] = useIncoming(fromKafka);
  const selector = local.peers.length > 1 && (
    <select
      aria-label="Other cluster"
      value={peer?.cluster}
      onChange={(event) => setParameters({ cluster: event.target.value })}
    >
      {local.peers.map(({ cluster }) => (
        <option key={cluster} value={cluster}>
          Cluster {cluster}
        </option>
      ))}
    </select>
  );
  return (
    <Page title="Migration" actions={selector} command={cli("migrate", "show", atThisCluster(local.status))}>
      {copy && <CopyCard copy={copy} at={atThisCluster(local.status)} />}
      {peer ? (
        <PairView key={peer.cluster} local={local} peer={peer} />
      ) : (
        fromKafka.length === 0 && <Introduction local={local} />
      )}
      <History local={local} />
    </Page>
  );
}
