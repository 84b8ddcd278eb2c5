// How evenly the brokers are loaded, and what `jangbu cluster rebalance` would move.
import { currentData, useApi } from '../../api/hooks';
import type { Balance, BrokerBalance } from '../../api/types';
import { Badge, Card, Table, type Column } from '../../components';
import { formatBytes, formatNumber, NONE } from '../../lib/format';

function Imbalance({ imbalance_percent: percent, share_bytes: share, ...broker }: BrokerBalance) {
  let text = NONE;
  if (share !== null && percent !== null) {
    const sign = ['-', '', '+'][Math.sign(broker.bytes - share) + 1] ?? '';
    // In a small cluster, a difference that does not matter can be a large percentage.
    text = broker.is_uneven
      ? `${sign}${formatNumber(Math.abs(percent))}%`
      : `${sign}${formatBytes(Math.abs(broker.bytes - share))}`;
  }
  if (broker.is_over_disk_limit) return <Badge tone="danger">{text}, disk over its limit</Badge>;
  return broker.is_uneven ? <Badge tone="warning">{text}</Badge> : text;
}

const COLUMNS: Column<BrokerBalance>[] = [
  { header: 'Broker', className: 'nowrap', cell: ({ id }) => `Broker ${id}` },
  {
    header: 'Preferred leaders',
    numeric: true,
    optional: true,
    cell: (row) => formatNumber(row.preferred_leaders),
  },
  { header: 'Size', numeric: true, cell: (row) => formatBytes(row.bytes) },
  {
    header: 'Even share',
    numeric: true,
    optional: true,
    cell: (row) => formatBytes(row.share_bytes),
  },
  { header: 'Imbalance', numeric: true, cell: (row) => <Imbalance {...row} /> },
];

function Verdict({ is_balanced: isBalanced, silent_brokers: silent }: Balance) {
  if (silent.length > 0)
    return <Badge tone="warning">No sizes from broker {silent.join(', ')}</Badge>;
  return isBalanced ? <Badge tone="ok">Balanced</Badge> : <Badge tone="warning">Unbalanced</Badge>;
}

export function BalanceCard() {
  const balance = currentData(useApi<Balance>('/cluster/balance'));
  if (!balance || balance.brokers.length < 2) return null;
  return (
    <Card title="Balance" actions={<Verdict {...balance} />}>
      <p className="muted">
        Automatic balancing is {balance.is_automatic ? 'on' : 'off'}.{' '}
        {balance.problem && (
          <>
            Because {balance.problem}, <code>jangbu cluster rebalance</code> would move{' '}
            {formatNumber(balance.partitions_to_move)}{' '}
            {balance.partitions_to_move === 1 ? 'partition' : 'partitions'} (
            {formatBytes(balance.bytes_to_move)}) and change the preferred leader of{' '}
            {formatNumber(balance.leaders_to_change)} more.{' '}
          </>
        )}
        {balance.shortfall &&
          `${balance.problem ? 'Even then,' : 'No move helps:'} ${balance.shortfall}.`}
      </p>
      <Table label="Balance" columns={COLUMNS} rows={balance.brokers} rowKey={({ id }) => id} />
    </Card>
  );
}
