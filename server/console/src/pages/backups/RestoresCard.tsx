// The restores that are running, and the outcome of those that this page began.
import { useState } from 'react';
import { Link } from 'react-router';
import { api, path } from '../../api/client';
import { currentData, useApi } from '../../api/hooks';
import { useSession } from '../../api/session';
import type { PendingRestore, Restores, StartedRestore } from '../../api/types';
import {
  Alert,
  Button,
  Card,
  FormDialog,
  Meter,
  Name,
  Table,
  Visible,
  type Column,
} from '../../components';
import { formatBytes, formatTime, sentence } from '../../lib/format';
import { links } from '../../lib/url';

const COLUMNS: Column<PendingRestore>[] = [
  { header: 'Topic', cell: (row) => <Name text={row.name} /> },
  { header: 'Point', optional: true, cell: (row) => formatTime(row.time_ms) },
  {
    header: 'Progress',
    cell: ({ done_bytes: done, total_bytes: total }) => (
      <div className="usage">
        <Meter value={done / total} label="Restored" />
        <span className="optional">
          {formatBytes(done)} of {formatBytes(total)}
        </span>
      </div>
    ),
  },
];

function Outcome({ restore, restores }: { restore: StartedRestore; restores: Restores }) {
  if (restores.pending.some(({ id }) => id === restore.id)) return null;
  const failure = restores.failed.find(({ id }) => id === restore.id);
  if (failure) {
    return (
      <Alert tone="danger">
        {restore.name} was not restored. <Visible text={sentence(failure.reason)} />
      </Alert>
    );
  }
  return (
    <Alert tone={restore.gaps.length > 0 ? 'warning' : 'ok'}>
      Restored <Link to={links.topic(restore.name)}>{restore.name}</Link> as of{' '}
      {formatTime(restore.time_ms)}.
      {restore.gaps.length > 0 && <Visible text={` It lacks: ${restore.gaps.join('; ')}.`} />}
    </Alert>
  );
}

export function RestoresCard({ started }: { started: StartedRestore[] }) {
  const { read_only } = useSession();
  const query = useApi<Restores>('/cluster/backup/restores');
  const restores = currentData(query);
  const [chosen, setChosen] = useState<string | null>(null);
  // A list from before a restore began would show it as finished.
  const [known, setKnown] = useState({ count: 0, at: 0 });
  if (known.count !== started.length) setKnown({ count: started.length, at: query.dataUpdatedAt });
  const listed = query.dataUpdatedAt > known.at ? started : started.slice(1);
  const cancel: Column<PendingRestore> = {
    header: 'Actions',
    actions: true,
    cell: ({ name }) => (
      <Button
        variant="ghost"
        small
        icon="close"
        aria-label={`Cancel the restore of ${name}`}
        onClick={() => setChosen(name)}
      />
    ),
  };
  if (!restores) return null;
  return (
    <>
      {listed.map((restore) => (
        <Outcome key={restore.id} restore={restore} restores={restores} />
      ))}
      {restores.pending.length > 0 && (
        <Card title="Restores" flush>
          <Table
            label="Restores"
            columns={read_only ? COLUMNS : [...COLUMNS, cancel]}
            rows={restores.pending}
            rowKey={({ id }) => id}
          />
        </Card>
      )}
      {chosen !== null && (
        <FormDialog
          title={`Cancel the restore of ${chosen}`}
          submit="Discard the copy"
          danger
          action={() => api.delete(path`/cluster/backup/restores/${chosen}`)}
          onClose={() => setChosen(null)}
        >
          <p>What has been downloaded is deleted. The backup is not changed.</p>
        </FormDialog>
      )}
    </>
  );
}
