// What occupies a broker's disk, and how reclamation and erasure progress.
import { Link } from 'react-router';
import type { BrokerSpace, TopicSpace } from '../../api/types';
import { Badge, Card, Details, Name, Table, type Column } from '../../components';
import { formatBytes, formatDuration, formatNumber, formatTime } from '../../lib/format';
import { links } from '../../lib/url';

const COLUMNS: Column<TopicSpace>[] = [
  {
    header: 'Topic',
    cell: ({ name }) => (
      <Link to={links.topic(name)}>
        <Name text={name} />
      </Link>
    ),
  },
  { header: 'Retained', numeric: true, cell: (topic) => formatBytes(topic.retained_bytes) },
];

export function DiskSpace({ space }: { space: BrokerSpace | null }) {
  if (!space) {
    return (
      <Card title="Disk space">
        <p className="muted">
          Unknown. The broker is not responding, or you lack Describe on the cluster.
        </p>
      </Card>
    );
  }
  const topics = space.largest_topics;
  return (
    <div className="grid">
      <Card
        title="Reclamation"
        actions={space.erasure_overdue && <Badge tone="warning">Erasure overdue</Badge>}
      >
        <Details
          items={[
            ['Freed since start', formatBytes(space.reclaimed_bytes)],
            ['Copied since start', formatBytes(space.relocated_bytes)],
            ['Refused writes', formatNumber(space.refused_writes)],
            ['Allowance', formatBytes(space.allowance_bytes)],
            ['Erased up to', formatTime(space.erased_before_ms)],
            ['Erasure deadline', formatDuration(space.erase_deadline_ms)],
          ]}
        />
      </Card>
      <Card title="Largest topics" flush={Boolean(topics?.length)}>
        <Table
          label="Largest topics on this broker"
          columns={COLUMNS}
          rows={topics ?? []}
          rowKey={({ name }) => name}
          empty={
            <p className="muted">
              {topics ? 'No topics with records.' : 'Unknown. Measuring took too long.'}
            </p>
          }
        />
      </Card>
    </div>
  );
}
