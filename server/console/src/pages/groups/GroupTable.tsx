// The list of groups, of the cluster or of one topic.
import type { ReactNode } from 'react';
import { Link } from 'react-router';
import type { Params } from '../../api/client';
import { usePaged } from '../../api/hooks';
import type { GroupSummary } from '../../api/types';
import { Badge, Card, PagedTable, type Column, type Tone } from '../../components';
import { formatNumber, NONE } from '../../lib/format';
import { links, useSorting } from '../../lib/url';
import { Visible } from '../records/Code';

const TOPICS_SHOWN = 3;
const TONES: Record<string, Tone> = { Stable: 'ok', Empty: 'neutral', Dead: 'danger' };

/** The other states are steps of a rebalance. */
export function GroupState({ state }: { state: string }) {
  return <Badge tone={TONES[state] ?? 'warning'}>{state}</Badge>;
}

export function TopicLinks({ topics }: { topics: string[] }) {
  if (topics.length === 0) return NONE;
  return (
    <span className="exact">
      {topics.slice(0, TOPICS_SHOWN).map((topic, index) => (
        <span key={topic}>
          {index > 0 && ', '}
          <Link to={links.topic(topic)}>{topic}</Link>
        </span>
      ))}
      {topics.length > TOPICS_SHOWN && (
        <span className="muted"> and {topics.length - TOPICS_SHOWN} more</span>
      )}
    </span>
  );
}

const COLUMNS: Column<GroupSummary>[] = [
  {
    header: 'Group',
    sort: 'name',
    cell: ({ id }) => (
      <Link className="name" to={links.group(id)}>
        <Visible text={id} />
      </Link>
    ),
  },
  { header: 'State', cell: ({ state }) => <GroupState state={state} /> },
  { header: 'Topics', optional: true, cell: ({ topics }) => <TopicLinks topics={topics} /> },
  { header: 'Protocol', optional: true, cell: ({ protocol }) => protocol },
  {
    header: 'Members',
    sort: 'members',
    numeric: true,
    optional: true,
    cell: ({ members }) => formatNumber(members),
  },
  { header: 'Lag', sort: 'lag', numeric: true, cell: ({ lag }) => formatNumber(lag) },
];

export function GroupTable({ params, empty }: { params: Params; empty: ReactNode }) {
  const sorting = useSorting(['name', 'lag', 'members']);
  const { sort, order } = sorting;
  const paged = usePaged<GroupSummary>('/groups', { ...params, sort, order });
  return (
    <Card flush>
      <PagedTable
        label="Consumer groups"
        columns={COLUMNS}
        paged={paged}
        rowKey={({ id }) => id}
        sorting={sorting}
        empty={empty}
      />
    </Card>
  );
}
