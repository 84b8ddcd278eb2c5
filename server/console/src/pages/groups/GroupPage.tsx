// One group: its lag over time and by partition, and its members.
import { useState } from 'react';
import { Link, useNavigate } from 'react-router';
import { api, path } from '../../api/client';
import { useApi } from '../../api/hooks';
import { useSession } from '../../api/session';
import type { Group, GroupOffset, Member } from '../../api/types';
import { Alert, Button, Card, Chart, ConfirmByName, Empty, Loaded } from '../../components';
import { LocalTable, Meter, PageHeader, Stat, Stats, Warnings } from '../../components';
import type { Column } from '../../components';
import { formatCompact, formatNumber, NONE, plural } from '../../lib/format';
import { links, useName } from '../../lib/url';
import { Visible } from '../records/Code';
import { GroupState } from './GroupTable';
import { ResetDialog } from './ResetDialog';
import { describeTrend } from './trend';
import './groups.css';

function offsetColumns({ offsets, members }: Group): Column<GroupOffset>[] {
  const largest = offsets.reduce((most, { lag }) => Math.max(most, lag ?? 0), 1);
  const clients = new Map(members.map(({ id, client_id }) => [id, client_id || id]));
  return [
    {
      header: 'Topic',
      value: ({ topic }) => topic,
      cell: ({ topic }) => (
        <Link className="name" to={links.topic(topic)}>
          {topic}
        </Link>
      ),
    },
    {
      header: 'Partition',
      numeric: true,
      value: (row) => row.partition,
      cell: (row) => row.partition,
    },
    {
      header: 'Consumer',
      optional: true,
      cell: ({ member_id: id }) =>
        id === null ? (
          NONE
        ) : (
          <span className="exact" title={id}>
            <Visible text={clients.get(id) ?? id} />
          </span>
        ),
    },
    {
      header: 'Committed',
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
      numeric: true,
      optional: true,
      value: ({ end_offset }) => end_offset,
      cell: ({ end_offset }) => formatNumber(end_offset),
    },
    {
      header: 'Lag',
      numeric: true,
      value: ({ lag }) => lag,
      cell: ({ lag }) => (
        <span className="lag">
          {formatNumber(lag)}
          <span className="optional" aria-hidden="true">
            <Meter label="Share of the largest lag" value={(lag ?? 0) / largest} />
          </span>
        </span>
      ),
    },
  ];
}

const MEMBER_COLUMNS: Column<Member>[] = [
  {
    header: 'Client',
    value: ({ client_id }) => client_id,
    cell: ({ client_id, id, instance_id }) => (
      <>
        <span className="name">
          <Visible text={client_id} />
        </span>
        <div className="hint">
          <Visible text={instance_id === null ? id : `${id} (instance ${instance_id})`} />
        </div>
      </>
    ),
  },
  { header: 'Host', optional: true, value: ({ host }) => host, cell: ({ host }) => host },
  {
    header: 'Assignment',
    cell: ({ assignment }) =>
      assignment.length === 0
        ? NONE
        : assignment.map(({ topic, partitions }) => (
            <div key={topic} className="exact">
              {topic} <span className="muted">{partitions.join(', ')}</span>
            </div>
          )),
  },
];

function GroupDetails({ group }: { group: Group }) {
  const { trend, offsets, members } = group;
  const topics = new Set(offsets.map(({ topic }) => topic)).size;
  return (
    <>
      <Warnings warnings={group.warnings} />
      <Stats>
        <Stat label="Total lag" value={formatNumber(group.lag)} hint={describeTrend(trend)} />
        <Stat label="Members" value={formatNumber(members.length)} />
        <Stat
          label="Partitions"
          value={formatNumber(offsets.length)}
          hint={plural(topics, 'topic')}
        />
        <Stat label="Protocol" value={group.protocol} hint={group.assignor} />
        <Stat label="Coordinator" value={`Broker ${group.coordinator}`} />
      </Stats>
      <Card title="Lag trend">
        <Chart
          label="Total lag"
          times={trend.map(({ time_ms }) => time_ms)}
          lines={[{ name: 'Total lag', values: trend.map(({ lag }) => lag) }]}
          format={formatCompact}
        />
      </Card>
      <Card title="Offsets" flush>
        <LocalTable
          label="Lag by partition"
          columns={offsetColumns(group)}
          rows={offsets}
          rowKey={({ topic, partition }) => `${topic}:${partition}`}
          empty={<Empty title="No committed offsets" />}
        />
      </Card>
      <Card title="Members" flush>
        <LocalTable
          label="Group members"
          columns={MEMBER_COLUMNS}
          rows={members}
          rowKey={({ id }) => id}
          empty={
            <Empty icon="group" title="No members">
              No consumer of this group is running.
            </Empty>
          }
        />
      </Card>
    </>
  );
}

function DeleteDialog({ group, onClose }: { group: Group; onClose: () => void }) {
  const navigate = useNavigate();
  const isActive = group.members.length > 0;
  return (
    <ConfirmByName
      title="Delete group"
      name={group.id}
      submit="Delete group"
      success="Group deleted"
      disabled={isActive}
      action={() => api.delete(path`/groups/${group.id}`)}
      onSuccess={() => void navigate(links.groups)}
      onClose={onClose}
    >
      <p>
        This deletes the committed offsets. A consumer that joins later starts where its{' '}
        <code>auto.offset.reset</code> says.
      </p>
      {isActive && <Alert tone="warning">Stop the consumers of this group first.</Alert>}
    </ConfirmByName>
  );
}

export function GroupPage() {
  const id = useName();
  const query = useApi<Group>(path`/groups/${id}`);
  const [dialog, setDialog] = useState<'reset' | 'delete' | null>(null);
  const close = () => setDialog(null);
  const group = query.data;
  const actions = !useSession().read_only && group && (
    <>
      <Button icon="refresh" onClick={() => setDialog('reset')}>
        Reset offsets
      </Button>
      <Button icon="trash" onClick={() => setDialog('delete')}>
        Delete
      </Button>
    </>
  );
  return (
    <>
      <PageHeader
        title={id}
        parent={{ label: 'Consumer groups', to: links.groups }}
        badges={group && <GroupState state={group.state} />}
        actions={actions}
      />
      <Loaded query={query}>{(data) => <GroupDetails group={data} />}</Loaded>
      {group && dialog === 'reset' && <ResetDialog group={group} onClose={close} />}
      {group && dialog === 'delete' && <DeleteDialog group={group} onClose={close} />}
    </>
  );
}
