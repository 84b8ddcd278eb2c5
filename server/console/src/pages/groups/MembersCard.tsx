// The members of a group, with their assignments.
import type { Member } from '../../api/types';
import { Card, LocalTable, Name, Visible, type Column } from '../../components';
import { NONE } from '../../lib/format';
import { useListView } from '../../lib/url';
import { TopicPartitions } from '../topics/TopicLinks';

const COLUMNS: Column<Member>[] = [
  {
    header: 'Client',
    sort: 'client',
    value: ({ client_id }) => client_id,
    cell: ({ client_id, id, instance_id }) => (
      <>
        <Name text={client_id} />
        <div className="hint">
          <Visible text={instance_id === null ? id : `${id} (instance ${instance_id})`} />
        </div>
      </>
    ),
  },
  {
    header: 'Host',
    optional: true,
    sort: 'host',
    value: ({ host }) => host,
    cell: ({ host }) => host,
  },
  { header: 'Assignment', cell: ({ assignment }) => <TopicPartitions topics={assignment} /> },
];

const tasks = (ids: string[] | null | undefined) =>
  ids?.length ? <Visible text={ids.join(', ')} /> : NONE;

const STREAMS_COLUMNS: Column<Member>[] = [
  ...COLUMNS,
  { header: 'Active tasks', optional: true, cell: ({ active_tasks }) => tasks(active_tasks) },
  { header: 'Standby tasks', optional: true, cell: ({ standby_tasks }) => tasks(standby_tasks) },
];

export function MembersCard({ members }: { members: Member[] }) {
  const view = useListView('members_');
  return (
    <Card title="Members" flush>
      <LocalTable
        label="Group members"
        columns={members.some(({ active_tasks }) => active_tasks) ? STREAMS_COLUMNS : COLUMNS}
        rows={members}
        rowKey={({ id }) => id}
        view={view}
        empty={<p className="card-body muted">No consumer of this group is running.</p>}
      />
    </Card>
  );
}
