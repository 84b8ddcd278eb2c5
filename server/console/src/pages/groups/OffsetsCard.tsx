// The committed offset, lag and trend of each partition of a group. A share group has a start offset and a backlog.
import { Link } from 'react-router';
import type { Group, GroupOffset } from '../../api/types';
import {
  Card,
  Empty,
  LocalTable,
  Meter,
  SearchBox,
  Sparkline,
  Visible,
  type Column,
} from '../../components';
import { formatNumber, NONE } from '../../lib/format';
import { escapeHidden } from '../../lib/hidden';
import { links, useListView, useUrlState } from '../../lib/url';
import { FindingBadges, formatSeconds } from './Findings';

const COMMIT_AGE: Column<GroupOffset> = {
  header: 'Last commit',
  sort: 'commit',
  numeric: true,
  optional: true,
  value: (row) => row.commit_age_seconds,
  cell: ({ commit_age_seconds: age }) => (age === null ? NONE : `${formatSeconds(age)} ago`),
};

const SHARE_COLUMNS: Column<GroupOffset>[] = [
  {
    header: 'Waiting dead letters',
    sort: 'letters',
    numeric: true,
    optional: true,
    value: (row) => row.waiting_dead_letters ?? null,
    cell: (row) => formatNumber(row.waiting_dead_letters),
  },
  {
    header: 'Parked',
    sort: 'parked',
    numeric: true,
    optional: true,
    value: (row) => row.parked_records ?? null,
    cell: (row) => formatNumber(row.parked_records),
  },
  {
    header: 'Deleted unfinished',
    sort: 'overtaken',
    numeric: true,
    optional: true,
    value: (row) => row.overtaken_records ?? null,
    cell: (row) => formatNumber(row.overtaken_records),
  },
];

function offsetColumns({ offsets, members, trend, protocol }: Group): Column<GroupOffset>[] {
  const largest = offsets.reduce((most, { lag }) => Math.max(most, lag ?? 0), 1);
  const clients = new Map(members.map(({ id, client_id }) => [id, client_id || id]));
  const times = trend.map(({ time_ms }) => time_ms);
  const isShare = protocol === 'share';
  const consumer: Column<GroupOffset> = {
    header: 'Consumer',
    optional: true,
    cell: ({ member_id: id }) =>
      id === null ? (
        NONE
      ) : (
        <span className="exact" title={escapeHidden(id)}>
          <Visible text={clients.get(id) ?? id} />
        </span>
      ),
  };
  return [
    {
      header: 'Topic',
      sort: 'topic',
      value: ({ topic }) => topic,
      cell: ({ topic }) => (
        <Link className="name" to={links.topic(topic)}>
          {topic}
        </Link>
      ),
    },
    {
      header: 'Partition',
      sort: 'partition',
      numeric: true,
      value: (row) => row.partition,
      cell: ({ topic, partition }) => (
        <Link title="Show its producers and keys" to={links.partitionLoad(topic, partition)}>
          {partition}
        </Link>
      ),
    },
    ...(isShare ? [] : [consumer]),
    {
      header: isShare ? 'Start offset' : 'Committed',
      sort: 'committed',
      numeric: true,
      optional: true,
      value: ({ committed }) => committed,
      cell: ({ topic, partition, committed }) =>
        committed === null ? (
          NONE
        ) : (
          <Link
            title="Read from this offset"
            to={links.topic(topic, 'records', { partition, offset: committed })}
          >
            {formatNumber(committed)}
          </Link>
        ),
    },
    {
      header: 'End offset',
      sort: 'end',
      numeric: true,
      optional: true,
      value: ({ end_offset }) => end_offset,
      cell: ({ end_offset }) => formatNumber(end_offset),
    },
    {
      header: isShare ? 'Backlog' : 'Lag',
      sort: 'lag',
      numeric: true,
      value: ({ lag }) => lag,
      cell: ({ lag }) => (
        <span className="lag">
          <span className="optional" aria-hidden="true">
            <Meter label="Share of the largest lag" value={(lag ?? 0) / largest} />
          </span>
          <b>{formatNumber(lag)}</b>
        </span>
      ),
    },
    {
      header: isShare ? 'Oldest record' : 'Lag in time',
      sort: 'age',
      numeric: true,
      value: (row) => row.lag_seconds,
      cell: (row) => (
        <>
          <span className="optional">
            <FindingBadges findings={row.findings} />
          </span>{' '}
          {formatSeconds(row.lag_seconds)}
        </>
      ),
    },
    ...(isShare ? SHARE_COLUMNS : [COMMIT_AGE]),
    {
      header: 'Trend',
      className: 'lag-trend',
      cell: (row) => (
        <Sparkline label="Lag" times={times} values={row.trend} format={formatNumber} />
      ),
    },
  ];
}

export function OffsetsCard({ group }: { group: Group }) {
  const view = useListView();
  const [q, setQ] = useUrlState('q');
  const wanted = q.trim().toLowerCase();
  return (
    <Card
      title="Offsets"
      flush
      actions={<SearchBox label="Search topics" value={q} onChange={setQ} />}
    >
      <LocalTable
        label="Lag by partition"
        columns={offsetColumns(group)}
        rows={group.offsets.filter(({ topic }) => topic.toLowerCase().includes(wanted))}
        rowKey={({ topic, partition }) => `${topic}:${partition}`}
        view={view}
        empty={<Empty title={q ? 'No topics match' : 'No committed offsets'} />}
      />
    </Card>
  );
}
