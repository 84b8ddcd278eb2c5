import type { TopicSummary } from '../../api/types';
import { Badge } from '../../components';

export function TopicBadges({ topic }: { topic: TopicSummary }) {
  const { offline_partitions: offline, under_replicated_partitions: underReplicated } = topic;
  return (
    <>
      {topic.internal && <Badge>Internal</Badge>}
      {topic.key_index && <Badge tone="info">Key index</Badge>}
      {offline > 0 && <Badge tone="danger">{offline} offline</Badge>}
      {underReplicated > 0 && <Badge tone="warning">{underReplicated} under-replicated</Badge>}
    </>
  );
}
