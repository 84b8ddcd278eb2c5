// Deletes the oldest records of a topic: exactly those that the preview shows.
import { useState } from 'react';
import { Link } from 'react-router';
import { api, ApiError, path } from '../../api/client';
import { usePreview } from '../../api/hooks';
import type { TopicSummary, Trim, Trimmed, TrimmedPartition } from '../../api/types';
import {
  Alert,
  ConfirmByName,
  Empty,
  Field,
  Loaded,
  LocalTable,
  Name,
  PartitionPicker,
  toast,
  Warnings,
  type Column,
} from '../../components';
import { formatNumber, formatTime, plural } from '../../lib/format';
import { links } from '../../lib/url';
import { losesMore } from './unread';

const CHOICES = {
  time: 'Records before a time',
  offset: 'Records before an offset',
  all: 'All records',
};
type Choice = keyof typeof CHOICES;

const GROUPS_SHOWN = 10;
const OUTDATED =
  'groups may miss more records than the preview showed, so nothing was deleted; review it again';

const COLUMNS: Column<TrimmedPartition>[] = [
  { header: 'Partition', cell: (row) => row.partition },
  { header: 'Start', numeric: true, optional: true, cell: (row) => formatNumber(row.start_offset) },
  { header: 'New start', numeric: true, cell: (row) => formatNumber(row.new_start_offset) },
  { header: 'Deleted', numeric: true, cell: (row) => <b>{formatNumber(row.records)}</b> },
  { header: 'Kept', numeric: true, cell: (row) => formatNumber(row.kept_records) },
];

/** Null while the form is incomplete. */
function toRequest(choice: Choice, text: string): Trim | null {
  if (choice === 'all') return { all: true };
  if (!text) return null;
  return choice === 'time' ? { before_time: text } : { before_offset: Number(text) };
}

const total = ({ partitions }: Trimmed) => partitions.reduce((sum, row) => sum + row.records, 0);

function Preview({ plan }: { plan: Trimmed }) {
  const { unread, before_time_ms: time } = plan;
  return (
    <>
      <p>
        <b>{plural(total(plan), 'record')}</b> to delete
        {time !== null && `, before the first record at or after ${formatTime(time)}`}.
      </p>
      <div className="card dialog-preview">
        <LocalTable
          label="Preview"
          columns={COLUMNS}
          rows={plan.partitions}
          rowKey={(row) => row.partition}
        />
      </div>
      <Warnings warnings={plan.warnings} />
      {unread.length > 0 && (
        <Alert tone="warning">
          <b>{plural(unread.length, 'group has', 'groups have')} not read all of them.</b>
          {unread
            .toSorted((a, b) => b.records - a.records)
            .slice(0, GROUPS_SHOWN)
            .map(({ group, records }) => (
              <p key={group}>
                <Link to={links.group(group)}>
                  <Name text={group} />
                </Link>{' '}
                would miss {plural(records, 'record')}.
              </p>
            ))}
          {unread.length > GROUPS_SHOWN && (
            <p>And {formatNumber(unread.length - GROUPS_SHOWN)} more.</p>
          )}
        </Alert>
      )}
    </>
  );
}

export function TrimDialog({ topic, onClose }: { topic: TopicSummary; onClose: () => void }) {
  const [choice, setChoice] = useState<Choice>('time');
  const [text, setText] = useState('');
  const [partition, setPartition] = useState('');
  const send = (body: Trim) =>
    api.post<Trimmed>(path`/topics/${topic.name}/trim`, { ...body, expected_topic_id: topic.id });
  const request = toRequest(choice, text.trim());
  const partitions = partition ? [Number(partition)] : null;
  const { query, shown, confirm } = usePreview(request && [topic.id, request, partitions], () =>
    send({ ...request, partitions, dry_run: true }),
  );
  const offsets = shown?.partitions
    .filter((row) => row.new_start_offset > row.start_offset)
    .map((row) => ({ partition: row.partition, before_offset: row.new_start_offset }));
  const trim = async () => {
    const now = await send({ offsets, dry_run: true });
    if (!shown || losesMore(now, shown)) throw new ApiError(409, 'conflict', OUTDATED);
    return send({ offsets });
  };
  const bind = {
    value: text,
    onChange: (event: { target: { value: string } }) => setText(event.target.value),
  };
  return (
    <ConfirmByName
      title="Trim topic"
      size="wide"
      name={topic.name}
      submit="Delete records"
      disabled={!offsets?.length}
      action={() => confirm(trim())}
      onSuccess={(done) => toast(`Deleted ${plural(total(done), 'record')}`)}
      onClose={onClose}
    >
      <div className="fields">
        <Field label="Delete">
          <select
            value={choice}
            onChange={(event) => {
              setChoice(event.target.value as Choice);
              setText('');
            }}
          >
            {Object.entries(CHOICES).map(([value, label]) => (
              <option key={value} value={value}>
                {label}
              </option>
            ))}
          </select>
        </Field>
        <Field label="Partition">
          <PartitionPicker
            partitions={[...Array(topic.partitions).keys()]}
            value={partition}
            onChange={setPartition}
          />
        </Field>
      </div>
      {choice === 'time' && (
        <Field
          label="Time"
          hint="How long ago (7d), a date in UTC (2026-01-31), or 2026-01-31T12:00:00+01:00."
        >
          <input autoComplete="off" spellCheck={false} {...bind} />
        </Field>
      )}
      {choice === 'offset' && (
        <Field label="Offset">
          <input type="number" min={0} {...bind} />
        </Field>
      )}
      {request ? (
        <Loaded query={query}>{(plan) => <Preview plan={plan} />}</Loaded>
      ) : (
        <Empty icon="edit" title="Enter a value to see the preview" />
      )}
    </ConfirmByName>
  );
}
