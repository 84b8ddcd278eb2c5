// The cluster at a glance. Each panel loads on its own, so one that is forbidden leaves the others.
import { useApi } from '../../api/hooks';
import type { Cluster } from '../../api/types';
import { Card, PageHeader, Stat, Stats } from '../../components';
import { formatNumber, NONE } from '../../lib/format';
import { BrokerTable } from '../brokers/BrokerTable';
import { ReassignmentsCard } from '../reassignments/ReassignmentsCard';
import { BackupStat } from './BackupStat';
import { HealthCard } from './HealthCard';
import { Traffic } from './Traffic';

export function OverviewPage() {
  const cluster = useApi<Cluster>('/cluster').data;
  const degraded = cluster && cluster.live_brokers < cluster.brokers;
  return (
    <div className="stack compact">
      <PageHeader
        title="Overview"
        description={
          <>
            Cluster <code>{cluster?.cluster_id ?? NONE}</code>
          </>
        }
      />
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
        <Stat label="Partitions" value={formatNumber(cluster?.partitions)} />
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
