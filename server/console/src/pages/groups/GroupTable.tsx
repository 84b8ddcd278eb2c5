// The list of groups, of the cluster or of one topic.
import type { ReactNode } from 'react';
import { Link } from 'react-router';
import type { Params } from '../../api/client';
import { usePaged } from '../../api/hooks';
import type { GroupSummary } from '../../api/types';
import { Badge, Card, PagedTable, Visible, type Column, type Tone } from '../../components';
import { formatLabel, formatNumber, NONE } from '../../lib/format';
import { links } from '../../lib/url';
import { TopicLinks } from '../topics/TopicLinks';
import { FindingBadges, formatSeconds } from './Findings';

const TONES: Record<string, Tone> = { Stable: 'ok', Empty: 'neutral', Dead: 'danger' };

/** The other states are steps of a rebalance. */
export function GroupState({ state }: { state: string }) {
  return <Badge tone={TONES[state] ?? 'warning'}>{state}</Badge>;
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
  {
    header: 'State',
    cell: ({ state, findings }) => (
      <>
        <GroupState state={state} /> <FindingBadges findings={findings} />
      </>
    ),
  },
  { header: 'Topics', optional: true, cell: ({ topics }) => <TopicLinks topics={topics} /> },
  { header: 'Protocol', optional: true, cell: ({ protocol }) => formatLabel(protocol) },
  {
    header: 'Members',
    sort: 'members',
    numeric: true,
    optional: true,
    cell: ({ members }) => formatNumber(members),
  },
  {
    header: 'Last commit',
    numeric: true,
    optional: true,
    cell: ({ commit_age_seconds: age }) => (age === null ? NONE : `${formatSeconds(age)} ago`),
  },
  {
    header: 'Lag in time',
    sort: 'lag_seconds',
    numeric: true,
    cell: ({ lag_seconds }) => formatSeconds(lag_seconds),
  },
  { header: 'Lag', sort: 'lag', numeric: true, cell: ({ lag }) => formatNumber(lag) },
];

interface Props {
  title?: string;
  params: Params;
  empty: ReactNode;
}

export function GroupTable({ title, params, empty }: Props) {
  const paged = usePaged<GroupSummary>('/groups', params, {
    sorts: ['name', 'lag', 'lag_seconds', 'members'],
  });
  return (
    <Card title={title} flush>
      <PagedTable
        label="Consumer groups"
        columns={COLUMNS}
        paged={paged}
        rowKey={({ id }) => id}
        empty={empty}
      />
    </Card>
  );
}
