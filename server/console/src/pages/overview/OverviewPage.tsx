// The cluster at a glance. Each panel loads on its own, so one that fails leaves the others.
import { useApi } from '../../api/hooks';
import { useAllows } from '../../api/permissions';
import { useSession } from '../../api/session';
import type { Cluster } from '../../api/types';
import { Card, Loading, PageHeader, Stat, Stats } from '../../components';
import { formatNumber, NONE } from '../../lib/format';
import { BrokerTable } from '../brokers/BrokerTable';
import { ReassignmentsCard } from '../reassignments/ReassignmentsCard';
import { BackupStat } from './BackupStat';
import { HealthCard } from './HealthCard';
import { OwnOverview } from './OwnOverview';
import { Traffic } from './Traffic';

function ClusterOverview() {
  const cluster = useApi<Cluster>('/cluster').data;
  const degraded = cluster && cluster.live_brokers < cluster.brokers;
  const internal = cluster?.internal_partitions ?? 0;
  return (
    <div className="stack compact">
      <HealthCard />
      <Stats>
        <Stat
          label="Brokers up"
          tone={degraded ? 'danger' : undefined}
          value={cluster ? `${cluster.live_brokers} of ${cluster.brokers}` : NONE}
        />
        <Stat
          label="Controller"
          value={cluster?.controller_id == null ? NONE : `Broker ${cluster.controller_id}`}
        />
        <Stat label="Topics" value={formatNumber(cluster?.topics)} />
        <Stat
          label="Partitions"
          value={formatNumber(cluster?.partitions)}
          hint={internal > 0 && `and ${formatNumber(internal)} internal`}
        />
        <BackupStat />
      </Stats>
      <Traffic />
      <Card title="Brokers" flush>
        <BrokerTable />
      </Card>
      <ReassignmentsCard />
    </div>
  );
}

export function OverviewPage() {
  const { cluster_id } = useSession();
  const seesCluster = useAllows(['describe', 'cluster']);
  return (
    <>
      <PageHeader
        title="Overview"
        description={
          <>
            Cluster <code>{cluster_id ?? NONE}</code>
          </>
        }
      />
      {seesCluster === undefined && <Loading />}
      {seesCluster === true && <ClusterOverview />}
      {seesCluster === false && <OwnOverview />}
    </>
  );
}
