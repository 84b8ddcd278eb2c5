import { useState } from 'react';
import { Link } from 'react-router';
import { usePaged } from '../../api/hooks';
import { useSession } from '../../api/session';
import type { TopicSummary } from '../../api/types';
import {
  Card,
  Checkbox,
  Empty,
  GuardedButton,
  PageHeader,
  PagedTable,
  SearchBox,
  type Column,
} from '../../components';
import { formatBytes, formatNumber, NONE, plural } from '../../lib/format';
import { links, useUrlState } from '../../lib/url';
import { CreateTopic } from './CreateTopic';
import { REMOTE_SIZE } from './remoteSize';
import { TopicBadges } from './TopicBadges';

const COLUMNS: Column<TopicSummary>[] = [
  {
    header: 'Name',
    sort: 'name',
    cell: (topic) => (
      <div className="row">
        <Link className="name" to={links.topic(topic.name)}>
          {topic.name}
        </Link>
        <TopicBadges topic={topic} />
      </div>
    ),
  },
  { header: 'Cleanup', optional: true, cell: (row) => row.cleanup_policy ?? NONE },
  {
    header: 'Partitions',
    sort: 'partitions',
    numeric: true,
    optional: true,
    cell: (row) => formatNumber(row.partitions),
  },
  { header: 'Replication', numeric: true, optional: true, cell: (row) => row.replication_factor },
  { header: 'Records', sort: 'records', numeric: true, cell: (row) => formatNumber(row.records) },
  { header: 'Size', sort: 'size', numeric: true, cell: (row) => formatBytes(row.size_bytes) },
  REMOTE_SIZE,
];

export function TopicsPage() {
  const { read_only } = useSession();
  const [search, setSearch] = useUrlState('q');
  const [shown, setInternal] = useUrlState('internal', 'false');
  const [creating, setCreating] = useState(false);
  const internal = shown === 'true';
  const sorts = ['name', 'partitions', 'records', 'size'];
  const paged = usePaged<TopicSummary>(
    '/topics',
    { q: search.trim() || null, internal },
    { sorts },
  );
  const total = paged.query.data?.total;
  const empty = search ? (
    <Empty title="No topic matches" icon="search">
      No name contains “{search}”.
    </Empty>
  ) : (
    <Empty title="No topics" icon="topic">
      Topics that you may describe appear here. Producing to a new name creates one:
      <pre className="code">echo hello | jangbu produce greetings</pre>
    </Empty>
  );
  return (
    <>
      <PageHeader
        title="Topics"
        actions={
          !read_only && (
            <GuardedButton
              needs={['create', 'topic']}
              variant="primary"
              icon="plus"
              onClick={() => setCreating(true)}
            >
              Create topic
            </GuardedButton>
          )
        }
      />
      <div className="toolbar">
        <SearchBox label="Search topics" value={search} onChange={setSearch} />
        <Checkbox
          label="Internal topics"
          value={internal}
          onChange={(on) => setInternal(String(on))}
        />
        <span className="grow" />
        {total !== undefined && <span className="hint optional">{plural(total, 'topic')}</span>}
      </div>
      <Card flush>
        <PagedTable
          paged={paged}
          label="Topics"
          columns={COLUMNS}
          rowKey={({ name }) => name}
          empty={empty}
        />
      </Card>
      {creating && <CreateTopic onClose={() => setCreating(false)} />}
    </>
  );
}
