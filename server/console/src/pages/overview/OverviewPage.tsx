// The cluster at a glance. Each panel loads on its own, so one that is forbidden leaves the others.
import { Link } from 'react-router';
import { useApi, usePaged } from '../../api/hooks';
import type { Cluster, Reassignment } from '../../api/types';
import { Card, Meter, PagedTable, PageHeader, Stat, Stats, type Column } from '../../components';
import { formatNumber, formatPercent, NONE } from '../../lib/format';
import { links } from '../../lib/url';
import { BrokerTable } from '../brokers/BrokerTable';
import { BackupStat } from './BackupStat';
import { HealthCard } from './HealthCard';
import { Traffic } from './Traffic';

const REASSIGNMENT: Column<Reassignment>[] = [
  {
    header: 'Partition',
    cell: (row) => (
      <Link className="name" to={links.topic(row.topic, 'partitions')}>
        {row.topic}-{row.partition}
      </Link>
    ),
  },
  { header: 'Replicas', optional: true, cell: (row) => row.replicas.join(', ') },
  { header: 'Adding', cell: (row) => row.adding.join(', ') || NONE },
  { header: 'Removing', cell: (row) => row.removing.join(', ') || NONE },
  {
    header: 'Progress',
    cell: ({ progress }) =>
      progress === null ? (
        NONE
      ) : (
        <div className="usage">
          <Meter value={progress} label="Copied" />
          {formatPercent(progress)}
        </div>
      ),
  },
];

function Reassignments() {
  const paged = usePaged<Reassignment>('/reassignments', {});
  return (
    <Card title="Reassignments" flush>
      <PagedTable
        paged={paged}
        label="Reassignments"
        columns={REASSIGNMENT}
        rowKey={(row) => `${row.topic} ${row.partition}`}
        empty={<p className="card-body muted">No partition is being reassigned.</p>}
      />
    </Card>
  );
}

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
      <Reassignments />
    </div>
  );
}
