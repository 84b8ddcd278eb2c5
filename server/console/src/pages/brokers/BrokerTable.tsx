import { Link } from 'react-router';
import { usePaged } from '../../api/hooks';
import type { BrokerSummary } from '../../api/types';
import { Badge, Meter, PagedTable, type Column } from '../../components';
import { formatBytes, formatLabel, formatNumber, NONE } from '../../lib/format';
import { links } from '../../lib/url';

const TONES = { up: 'ok', down: 'danger', draining: 'warning' } as const;

export function BrokerBadges({ broker }: { broker: BrokerSummary }) {
  return (
    <span className="row">
      <Badge tone={TONES[broker.state]}>{formatLabel(broker.state)}</Badge>
      {broker.is_controller && <Badge tone="info">Controller</Badge>}
    </span>
  );
}

function Disk({ id, disk_total_bytes: total, disk_free_bytes: free }: BrokerSummary) {
  if (!total || free === null) return NONE;
  return (
    <div className="usage">
      <Meter value={1 - free / total} label={`Disk used on broker ${id}`} />
      <span className="muted optional">{formatBytes(free)} free</span>
    </div>
  );
}

const COLUMNS: Column<BrokerSummary>[] = [
  {
    header: 'Broker',
    className: 'nowrap',
    cell: ({ id }) => <Link to={links.broker(id)}>Broker {id}</Link>,
  },
  { header: 'State', cell: (broker) => <BrokerBadges broker={broker} /> },
  { header: 'Address', optional: true, className: 'mono', cell: (broker) => broker.address },
  { header: 'Rack', optional: true, cell: (broker) => broker.rack ?? NONE },
  { header: 'Leaders', numeric: true, optional: true, cell: (row) => formatNumber(row.leaders) },
  { header: 'Replicas', numeric: true, optional: true, cell: (row) => formatNumber(row.replicas) },
  {
    header: 'Retained',
    numeric: true,
    optional: true,
    cell: (row) => formatBytes(row.space?.retained_bytes),
  },
  {
    header: 'Reclaimable',
    numeric: true,
    optional: true,
    cell: (row) => formatBytes(row.space?.reclaimable_bytes),
  },
  { header: 'Disk', cell: (broker) => <Disk {...broker} /> },
];

export function BrokerTable() {
  const paged = usePaged<BrokerSummary>('/brokers', {}, { prefix: 'brokers_' });
  return <PagedTable paged={paged} label="Brokers" columns={COLUMNS} rowKey={({ id }) => id} />;
}
