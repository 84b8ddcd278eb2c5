// Saves a group's offsets as the CSV of kafka-consumer-groups, and resets them from such a file.
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { api, path, send } from '../../api/client';
import { useAction } from '../../api/hooks';
import { useSession } from '../../api/session';
import type { Group, OffsetChange, OffsetChanges, OffsetImport } from '../../api/types';
import {
  Alert,
  Button,
  ConfirmByName,
  Dialog,
  Empty,
  Field,
  GuardedButton,
  InlineError,
  Loaded,
  LocalTable,
  type Column,
} from '../../components';
import { formatNumber, plural } from '../../lib/format';

/** The API's bound on a request. */
const FILE_BYTES_MAX = 1 << 20;

type Row = OffsetChange & { requested: number | undefined };

const COLUMNS: Column<Row>[] = [
  {
    header: 'Partition',
    cell: (row) => <span className="name">{`${row.topic}-${row.partition}`}</span>,
  },
  { header: 'Current', numeric: true, optional: true, cell: (row) => formatNumber(row.current) },
  { header: 'In the file', numeric: true, cell: (row) => formatNumber(row.requested) },
  { header: 'New', numeric: true, cell: (row) => <b>{formatNumber(row.target)}</b> },
  { header: 'Lag after', numeric: true, optional: true, cell: (row) => formatNumber(row.lag) },
];

async function save(group: string) {
  const response = await send('GET', path`/api/v1/groups/${group}/offsets/export`);
  const link = document.createElement('a');
  link.href = URL.createObjectURL(await response.blob());
  link.download = `${group}-offsets.csv`;
  link.click();
  URL.revokeObjectURL(link.href);
}

/** PowerShell redirects output as UTF-16. */
async function textOf(file: File): Promise<string> {
  if (file.size > FILE_BYTES_MAX) {
    throw new Error('the file is larger than 1 MiB; load it with jangbu group reset --from-file');
  }
  const bytes = new Uint8Array(await file.arrayBuffer());
  const encoding = { 0xff: 'utf-16le', 0xfe: 'utf-16be' }[bytes[0] ?? 0];
  return new TextDecoder(encoding).decode(bytes);
}

function Preview({ requested, reset }: OffsetImport) {
  const rows = reset.changes.map((change, at) => ({ ...change, requested: requested[at] }));
  const clamped = rows.filter((row) => row.requested !== row.target).length;
  return (
    <>
      {clamped > 0 && (
        <Alert tone="warning">
          The file&apos;s offset is outside the log in {plural(clamped, 'partition')}, so the nearer
          end is used.
        </Alert>
      )}
      <div className="card">
        <LocalTable
          label="Preview"
          columns={COLUMNS}
          rows={rows}
          rowKey={({ topic, partition }) => `${topic}:${partition}`}
          empty={<Empty title="No offsets to reset" />}
        />
      </div>
    </>
  );
}

function LoadDialog({ group, onClose }: { group: Group; onClose: () => void }) {
  const [chosen, setChosen] = useState<{ file?: File; turn: number }>({ turn: 0 });
  const { file, turn } = chosen;
  const url = path`/groups/${group.id}/offsets`;
  const isActive = group.members.length > 0;
  const preview = useQuery({
    // Members commit as they leave.
    queryKey: [url, 'import', turn, isActive],
    queryFn: async () => {
      const csv = file ? await textOf(file) : '';
      return api.post<OffsetImport>(`${url}/import`, { csv, dry_run: true });
    },
    enabled: file !== undefined,
    staleTime: 'static',
    gcTime: 0,
  });
  const shown: (OffsetChanges & { revision?: string | null }) | undefined = preview.data?.reset;
  const load = async () => {
    const offsets = shown?.changes.map(({ topic, partition, target }) => ({
      topic,
      partition,
      offset: target,
    }));
    try {
      await api.post(`${url}/reset`, {
        to: 'offsets',
        offsets,
        expected_revision: shown?.revision,
      });
    } catch (error) {
      void preview.refetch();
      throw error;
    }
  };
  return (
    <ConfirmByName
      title="Load offsets"
      size="wide"
      name={group.id}
      submit="Load offsets"
      success="Offsets loaded"
      disabled={isActive || !preview.isSuccess || preview.isFetching}
      action={load}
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
      <Field
        label="File"
        hint="CSV from Save offsets, jangbu group export or kafka-consumer-groups"
      >
        <input
          type="file"
          onChange={(event) => setChosen({ file: event.target.files?.[0], turn: turn + 1 })}
        />
      </Field>
      {file && (
        <Loaded key={turn} query={preview}>
          {(data) => <Preview {...data} />}
        </Loaded>
      )}
    </ConfirmByName>
  );
}

export function OffsetFile({ group }: { group: Group }) {
  const [isLoading, setLoading] = useState(false);
  const saving = useAction(() => save(group.id));
  const isWritable = !useSession().read_only && !group.link;
  return (
    <>
      <Button icon="download" busy={saving.isPending} onClick={() => saving.mutate()}>
        Save offsets
      </Button>
      {isWritable && (
        <GuardedButton needs={['read', 'group', group.id]} onClick={() => setLoading(true)}>
          Load offsets
        </GuardedButton>
      )}
      {saving.error && (
        <Dialog title="Save offsets" onClose={saving.reset}>
          <InlineError error={saving.error} />
        </Dialog>
      )}
      {isLoading && <LoadDialog group={group} onClose={() => setLoading(false)} />}
    </>
  );
}
