// Says that an open transaction holds back the last stable offset, and with it all later records.
import { Link } from 'react-router';
import { path, withParams } from '../../api/client';
import { useApi } from '../../api/hooks';
import type { Page, PartitionSummary, TopicSummary } from '../../api/types';
import { Alert } from '../../components';
import { plural } from '../../lib/format';
import { links } from '../../lib/url';

function Notice({ count, from }: { count: number; from: string }) {
  return (
    <Alert tone="warning">
      <b>An open transaction hides up to {plural(count, 'record')}</b> from {from} on, also those of
      other producers. To see them before it ends, browse with “Include uncommitted”.{' '}
      <Link to={withParams(links.transactions, { state: 'Ongoing' })}>Show open transactions</Link>
    </Alert>
  );
}

function InPartition({ topic, partition }: { topic: TopicSummary; partition: string }) {
  const url = path`/topics/${topic.name}/partitions`;
  const found = useApi<Page<PartitionSummary>>(url, { cursor: partition, limit: 1 }).data?.items[0];
  const [stable, end] = [found?.last_stable_offset, found?.end_offset];
  if (stable == null || end == null || stable >= end) return null;
  // The difference may include a gap, which the total of the topic does not.
  const count = Math.min(end - stable, topic.unstable_records);
  return <Notice count={count} from={`offset ${stable}`} />;
}

export function HiddenRecords({
  topic,
  partition,
}: {
  topic: TopicSummary;
  partition: string | null;
}) {
  if (!topic.unstable_records) return null;
  if (partition) return <InPartition key={partition} topic={topic} partition={partition} />;
  return <Notice count={topic.unstable_records} from="its first offset" />;
}
