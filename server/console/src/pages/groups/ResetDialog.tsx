// Moves a group's committed offsets, unless they have changed since the preview.
import { useState } from 'react';
import { api, path } from '../../api/client';
import { usePreview } from '../../api/hooks';
import type { Group, OffsetChange, OffsetChanges, OffsetReset } from '../../api/types';
import {
  Alert,
  ConfirmByName,
  Empty,
  Field,
  Loaded,
  LocalTable,
  PartitionPicker,
  TimeInput,
  type Column,
} from '../../components';
import { formatNumber, NONE } from '../../lib/format';
import { fromLocalInput } from '../../lib/time';

const TARGETS = {
  earliest: 'Earliest offset',
  latest: 'Latest offset',
  timestamp: 'A time',
  ago: 'A while ago',
  offset: 'An offset',
  shift: 'A shift',
};

const INPUTS = {
  timestamp: { label: 'Local time' },
  ago: { label: 'How long ago', placeholder: '1h30m' },
  offset: { label: 'Offset', type: 'number', min: 0 },
  shift: { label: 'Shift by', type: 'number', placeholder: '-100' },
};

function effect({ shift }: OffsetChange): string {
  if (shift === null) return NONE;
  if (shift === 0) return 'No change';
  return `${shift < 0 ? 'Rewinds' : 'Skips'} ${formatNumber(Math.abs(shift))}`;
}

const COLUMNS: Column<OffsetChange>[] = [
  {
    header: 'Partition',
    cell: (row) => <span className="name">{`${row.topic}-${row.partition}`}</span>,
  },
  { header: 'Current', numeric: true, optional: true, cell: (row) => formatNumber(row.current) },
  { header: 'New', numeric: true, cell: (row) => <b>{formatNumber(row.target)}</b> },
  { header: 'Effect', numeric: true, cell: effect },
  {
    header: 'Lag after',
    numeric: true,
    optional: true,
    cell: (row) => formatNumber(row.lag),
  },
];

interface Draft {
  to: keyof typeof TARGETS;
  value: string;
  topic: string;
  partition: string;
}

/** Null while the form is incomplete. */
function toRequest({ to, value: text, topic, partition }: Draft): OffsetReset | null {
  const scope = {
    topic: topic || undefined,
    partitions: partition ? [Number(partition)] : undefined,
  };
  if (to === 'earliest' || to === 'latest') return { to, ...scope };
  if (to === 'ago') return text.trim() ? { to: 'timestamp', value: text, ...scope } : null;
  const value = to === 'timestamp' ? fromLocalInput(text) : Number(text);
  return text && value !== null && Number.isSafeInteger(value) ? { to, value, ...scope } : null;
}

export function ResetDialog({ group, onClose }: { group: Group; onClose: () => void }) {
  const [draft, setDraft] = useState<Draft>({
    to: 'earliest',
    value: '',
    topic: '',
    partition: '',
  });
  const edit = (changes: Partial<Draft>) => setDraft({ ...draft, ...changes });
  const request = toRequest(draft);
  const url = path`/groups/${group.id}/offsets`;
  const isActive = group.members.length > 0;
  // Members commit as they leave.
  const { query, shown, confirm } = usePreview(request && [url, request, isActive], () =>
    api.post<OffsetChanges>(`${url}/preview`, request),
  );
  const reset = () => {
    const offsets = shown?.changes.map(({ topic, partition, target }) => ({
      topic,
      partition,
      offset: target,
    }));
    // The end moves on while records arrive. Every other target is the previewed offset.
    const target: OffsetReset = request?.to === 'latest' ? request : { to: 'offsets', offsets };
    return confirm(api.post(`${url}/reset`, { ...target, expected_revision: shown?.revision }));
  };
  const topics = [...new Set(group.offsets.map(({ topic }) => topic))];
  const partitions = group.offsets
    .filter(({ topic }) => topic === draft.topic)
    .map(({ partition }) => partition);
  const { label, ...input } =
    draft.to === 'earliest' || draft.to === 'latest' ? { label: null } : INPUTS[draft.to];
  const Input = draft.to === 'timestamp' ? TimeInput : 'input';
  return (
    <ConfirmByName
      title="Reset offsets"
      size="wide"
      name={group.id}
      submit="Reset offsets"
      success="Offsets reset"
      disabled={isActive || !shown?.changes.length}
      action={reset}
      onClose={onClose}
    >
      {isActive && (
        <Alert tone="warning">Stop the consumers of this group before you reset its offsets.</Alert>
      )}
      {group.protocol === 'share' && (
        <p>
          Every record from the new start offset on is delivered again, even if it was acknowledged.
        </p>
      )}
      <div className="fields">
        <Field label="Topic">
          <select
            value={draft.topic}
            onChange={(event) => edit({ topic: event.target.value, partition: '' })}
          >
            <option value="">All topics</option>
            {topics.map((topic) => (
              <option key={topic}>{topic}</option>
            ))}
          </select>
        </Field>
        <Field label="Partition">
          <PartitionPicker
            partitions={partitions}
            disabled={!draft.topic}
            value={draft.partition}
            onChange={(partition) => edit({ partition })}
          />
        </Field>
        <Field label="Reset to">
          <select
            value={draft.to}
            onChange={(event) => edit({ to: event.target.value as Draft['to'], value: '' })}
          >
            {Object.entries(TARGETS).map(([to, text]) => (
              <option key={to} value={to}>
                {text}
              </option>
            ))}
          </select>
        </Field>
      </div>
      {label && (
        <Field label={label}>
          <Input
            {...input}
            value={draft.value}
            onChange={(event) => edit({ value: event.target.value })}
          />
        </Field>
      )}
      {draft.to === 'latest' && (
        <p className="muted">Records that arrive before you confirm are skipped too.</p>
      )}
      <div className="card dialog-preview">
        {request ? (
          <Loaded query={query}>
            {({ changes }) => (
              <LocalTable
                label="Preview"
                columns={COLUMNS}
                rows={changes}
                rowKey={({ topic, partition }) => `${topic}:${partition}`}
                empty={<Empty title="No offsets to reset" />}
              />
            )}
          </Loaded>
        ) : (
          <Empty icon="edit" title="Enter a value to see the preview" />
        )}
      </div>
    </ConfirmByName>
  );
}
