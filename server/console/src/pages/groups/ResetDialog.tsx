// Moves a group's committed offsets. A reset commits exactly the targets that the preview shows.
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { api, path } from '../../api/client';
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
  offset: 'An offset',
  shift: 'A shift',
};

const INPUTS = {
  timestamp: { label: 'Local time' },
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
  const preview = useQuery({
    // Members commit as they leave.
    queryKey: [url, request, isActive],
    queryFn: () => api.post<OffsetChanges>(`${url}/preview`, request),
    enabled: request !== null,
    refetchOnWindowFocus: false,
    gcTime: 0,
  });
  const reset = () => {
    const offsets = preview.data?.changes.map(({ topic, partition, target }) => ({
      topic,
      partition,
      offset: target,
    }));
    return api.post(`${url}/reset`, { to: 'offsets', offsets } satisfies OffsetReset);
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
      disabled={isActive || !preview.isSuccess || preview.data.changes.length === 0}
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
      <div className="card reset-preview">
        {request ? (
          <Loaded query={preview}>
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
