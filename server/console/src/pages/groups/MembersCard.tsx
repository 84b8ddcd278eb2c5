// The members of a group, with their assignments.
import type { Member } from '../../api/types';
import { Card, LocalTable, Name, Visible, type Column } from '../../components';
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

export function MembersCard({ members }: { members: Member[] }) {
  const view = useListView('members_');
  return (
    <Card title="Members" flush>
      <LocalTable
        label="Group members"
        columns={COLUMNS}
        rows={members}
        rowKey={({ id }) => id}
        view={view}
        empty={<p className="card-body muted">No consumer of this group is running.</p>}
      />
    </Card>
  );
}
