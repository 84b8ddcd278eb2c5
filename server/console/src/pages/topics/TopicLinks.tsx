// The topics of a group, a member or a transaction, in a table cell.
import { Link } from 'react-router';
import { formatNumber, formatRanges, NONE } from '../../lib/format';
import { links } from '../../lib/url';

const TOPICS_SHOWN = 3;
const PARTITIONED_TOPICS_SHOWN = 10;

function More({ count }: { count: number }) {
  return count > 0 && <span className="muted"> and {formatNumber(count)} more</span>;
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
      <More count={topics.length - TOPICS_SHOWN} />
    </span>
  );
}

export function TopicPartitions({ topics }: { topics: { topic: string; partitions: number[] }[] }) {
  if (topics.length === 0) return NONE;
  return (
    <>
      {topics.slice(0, PARTITIONED_TOPICS_SHOWN).map(({ topic, partitions }) => (
        <div key={topic} className="exact">
          {topic} <span className="muted">{formatRanges(partitions)}</span>
        </div>
      ))}
      <More count={topics.length - PARTITIONED_TOPICS_SHOWN} />
    </>
  );
}
