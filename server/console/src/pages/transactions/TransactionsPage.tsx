// Transactional ids with their states, and aborting an open transaction.
import { useState } from 'react';
import { api, path } from '../../api/client';
import { usePaged } from '../../api/hooks';
import { useSession } from '../../api/session';
import type { Transaction } from '../../api/types';
import {
  Badge,
  Card,
  ConfirmByName,
  Details,
  Empty,
  GuardedButton,
  Name,
  PageHeader,
  PagedTable,
  SearchBox,
  type Column,
  type Tone,
} from '../../components';
import { formatDuration, formatTime } from '../../lib/format';
import { useUrlState } from '../../lib/url';
import { TopicLinks, TopicPartitions } from '../topics/TopicLinks';

const TONES: Record<string, Tone> = {
  Ongoing: 'info',
  PrepareCommit: 'warning',
  PrepareAbort: 'warning',
  CompleteCommit: 'ok',
  CompleteAbort: 'neutral',
  Empty: 'neutral',
};

const COLUMNS: Column<Transaction>[] = [
  {
    header: 'Transactional id',
    cell: ({ id }) => <Name text={id} />,
  },
  { header: 'State', cell: ({ state }) => <Badge tone={TONES[state]}>{state}</Badge> },
  {
    header: 'Topics',
    cell: ({ topics }) => <TopicLinks topics={topics.map(({ topic }) => topic)} />,
  },
  {
    header: 'Started',
    optional: true,
    className: 'nowrap',
    cell: (row) => formatTime(row.start_time_ms),
  },
  {
    header: 'Timeout',
    numeric: true,
    optional: true,
    cell: (row) => formatDuration(row.timeout_ms),
  },
  { header: 'Producer id', numeric: true, optional: true, cell: (row) => row.producer_id },
  { header: 'Epoch', numeric: true, optional: true, cell: (row) => row.producer_epoch },
  { header: 'Coordinator', numeric: true, optional: true, cell: (row) => row.coordinator },
];

function AbortDialog({ transaction, onClose }: { transaction: Transaction; onClose: () => void }) {
  const { id, topics, producer_id, producer_epoch, start_time_ms } = transaction;
  const identity = {
    expected_producer_id: producer_id,
    expected_producer_epoch: producer_epoch,
    expected_start_time_ms: start_time_ms,
  };
  return (
    <ConfirmByName
      title="Abort transaction"
      name={id}
      submit="Abort transaction"
      success="Transaction aborted"
      action={() => api.post(path`/transactions/${id}/abort`, undefined, identity)}
      onClose={onClose}
    >
      <p>
        This aborts the transaction below and fences its producer. Consumers with{' '}
        <code>read_committed</code> skip its records and continue.
      </p>
      <Details
        items={[
          ['Started', formatTime(start_time_ms)],
          ['Producer', `${producer_id}, epoch ${producer_epoch}`],
          ['Partitions', <TopicPartitions topics={topics} />],
        ]}
      />
    </ConfirmByName>
  );
}

export function TransactionsPage() {
  const [q, setQ] = useUrlState('q');
  const [state, setState] = useUrlState('state');
  const [aborting, setAborting] = useState<Transaction | null>(null);
  const paged = usePaged<Transaction>('/transactions', {
    q: q.trim() || null,
    state: state || null,
  });
  const abort: Column<Transaction> = {
    header: 'Actions',
    actions: true,
    cell: (row) =>
      row.state === 'Ongoing' && (
        <GuardedButton
          needs={['write', 'transactional_id', row.id]}
          small
          aria-label={`Abort ${row.id}`}
          onClick={() => setAborting(row)}
        >
          Abort
        </GuardedButton>
      ),
  };
  const columns = useSession().read_only ? COLUMNS : [...COLUMNS, abort];
  const empty =
    q || state ? (
      <Empty icon="search" title="No transactions match" />
    ) : (
      <Empty icon="transaction" title="No transactions">
        A producer with a <code>transactional.id</code> appears here once it has started.
      </Empty>
    );
  return (
    <>
      <PageHeader title="Transactions" />
      <div className="toolbar">
        <SearchBox label="Search ids" value={q} onChange={setQ} />
        <select aria-label="State" value={state} onChange={(event) => setState(event.target.value)}>
          <option value="">All states</option>
          {Object.keys(TONES).map((each) => (
            <option key={each}>{each}</option>
          ))}
        </select>
      </div>
      <Card flush>
        <PagedTable
          label="Transactions"
          columns={columns}
          paged={paged}
          rowKey={({ id }) => id}
          empty={empty}
        />
      </Card>
      {aborting && <AbortDialog transaction={aborting} onClose={() => setAborting(null)} />}
    </>
  );
}
