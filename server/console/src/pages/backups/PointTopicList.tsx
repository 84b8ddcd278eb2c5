// The topics that can be restored, to choose from.
import type { UseQueryResult } from '@tanstack/react-query';
import type { PointTopic, PointTopics } from '../../api/types';
import { Badge, Prose } from '../../components';
import { formatNumber, formatTime, plural, sentence } from '../../lib/format';
import './backups.css';

const SHOWN_MAX = 100;

interface Props {
  query: UseQueryResult<PointTopics>;
  /** What has been typed. It filters the list until it is the name of the `chosen` topic. */
  text: string;
  chosen: PointTopic | undefined;
  onChoose: (topic: PointTopic) => void;
}

export function PointTopicList({ query: { data, error }, text, chosen, onChoose }: Props) {
  if (error) {
    return (
      <p className="hint text-warning" role="status">
        The topics cannot be listed. <Prose text={sentence(error.message)} />
      </p>
    );
  }
  if (!data)
    return (
      <p className="hint loading" role="status">
        Reading the topics of the point…
      </p>
    );
  const filter = chosen ? '' : text.toLowerCase();
  const matching = data.topics
    .filter(({ name }) => name.toLowerCase().includes(filter))
    .sort((a, b) => Number(b.deleted) - Number(a.deleted));
  const isEarlier = (topic: PointTopic) => topic.time_ms !== data.time_ms;
  return (
    <div className="point-topics" role="group" aria-label="Topics of the point">
      <p className="hint">
        {filter && `${formatNumber(matching.length)} of `}
        {plural(data.topics.length, 'topic')} in the point of {formatTime(data.time_ms, true)}
        {data.topics.some(isEarlier) && ' and earlier ones'}
        {matching.length > SHOWN_MAX && `. The first ${SHOWN_MAX} are listed; type to find others`}
        {!data.complete && '. The oldest points were not read; type a name or set a time'}
      </p>
      <ul>
        {matching.slice(0, SHOWN_MAX).map((topic) => (
          <li key={topic.id}>
            <button type="button" aria-pressed={topic === chosen} onClick={() => onChoose(topic)}>
              <span className="name grow">
                {topic.name}
                {isEarlier(topic) && <small> until {formatTime(topic.time_ms)}</small>}
              </span>{' '}
              {topic.deleted && <Badge tone="warning">Deleted</Badge>}{' '}
              <span className="nowrap">{plural(topic.partitions, 'partition')}</span>
            </button>
          </li>
        ))}
      </ul>
    </div>
  );
}
