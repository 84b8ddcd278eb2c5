// The restores that are running or have failed, and the outcome of those that this page began.
import { useState } from 'react';
import { Link } from 'react-router';
import { api, path } from '../../api/client';
import { currentData, useApi } from '../../api/hooks';
import { useSession } from '../../api/session';
import type { FailedRestore, PendingRestore, Restores, StartedRestore } from '../../api/types';
import {
  Alert,
  Button,
  Card,
  FormDialog,
  Meter,
  Name,
  Notices,
  Table,
  Prose,
  Visible,
  type Column,
} from '../../components';
import { formatBytes, formatTime, NONE, sentence } from '../../lib/format';
import { links } from '../../lib/url';

const COLUMNS: Column<PendingRestore>[] = [
  { header: 'Topic', cell: (row) => <Name text={row.name} /> },
  { header: 'Point', optional: true, cell: (row) => formatTime(row.time_ms, true) },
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

const FAILED_COLUMNS: Column<FailedRestore>[] = [
  { header: 'Topic', cell: (row) => <Name text={row.name ?? NONE} /> },
  { header: 'Started', optional: true, cell: (row) => formatTime(row.started_ms) },
  { header: 'Point', optional: true, cell: (row) => formatTime(row.time_ms, true) },
  { header: 'Reason', cell: (row) => <Prose text={sentence(row.reason)} /> },
];

function Outcome({ restore, restores }: { restore: StartedRestore; restores: Restores }) {
  if (restores.pending.some(({ id }) => id === restore.id)) return null;
  const failure = restores.failed.find(({ id }) => id === restore.id);
  if (failure) {
    const text = `topic ${restore.name} was not restored. ${sentence(failure.reason)}`;
    return <Notices tone="danger" texts={[text]} />;
  }
  return (
    <Alert tone={restore.gaps.length > 0 ? 'warning' : 'ok'}>
      Restored <Link to={links.topic(restore.name)}>{restore.name}</Link> as of{' '}
      {formatTime(restore.time_ms, true)}.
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
  const failed = restores.failed.filter(({ id }) => !listed.some((each) => each.id === id));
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
      {failed.length > 0 && (
        <Card title="Failed restores" flush>
          <Table
            label="Failed restores"
            columns={FAILED_COLUMNS}
            rows={failed}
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
