// The state of the backup, its restore points, and the restores of topics.
import { useEffect, useRef, useState } from 'react';
import { api } from '../../api/client';
import { currentData, queryClient, useAction, useApi, usePaged } from '../../api/hooks';
import type { Need } from '../../api/permissions';
import { useSession } from '../../api/session';
import type { Backup, RestorePoint, StartedRestore } from '../../api/types';
import {
  Badge,
  Card,
  Empty,
  GuardedButton,
  InlineError,
  Loaded,
  Notices,
  PagedTable,
  PageHeader,
  Permitted,
  Stat,
  Stats,
  Visible,
  type Column,
} from '../../components';
import { formatDuration, formatTime, plural } from '../../lib/format';
import { BackupStat } from '../overview/BackupStat';
import { RestoreDialog } from './RestoreDialog';
import { RestoresCard } from './RestoresCard';
import { VerificationCard } from './VerificationCard';

const ALTER: Need = ['alter', 'cluster'];
const POINTS = '/cluster/backup/points';

const COLUMNS: Column<RestorePoint>[] = [
  { header: 'Time', cell: (row) => formatTime(row.time_ms, true) },
  { header: 'Point', numeric: true, optional: true, cell: (row) => row.id },
  {
    header: 'State',
    cell: ({ restorable, complete }) =>
      complete ? (
        <Badge tone={restorable ? 'ok' : 'danger'}>{restorable ? 'Restorable' : 'Damaged'}</Badge>
      ) : (
        <Badge tone="warning" title="It lacks the end of a partition that had no leader">
          Incomplete
        </Badge>
      ),
  },
];

function Status({ backup }: { backup: Backup }) {
  const { last_error, disagreement, announcement, erasure_delay } = backup;
  const { keep_hourly_ms: hourly, unrestorable_points: lost } = backup;
  const damage =
    lost > 0 ? `damaged or missing objects affect ${plural(lost, 'restore point')}` : null;
  const [day, ...clock] = formatTime(backup.verified_ms).split(' ');
  return (
    <>
      <Notices
        tone="warning"
        texts={[damage, last_error, disagreement, announcement, erasure_delay]}
      />
      <Stats>
        <BackupStat />
        <Stat label="Interval" value={formatDuration(backup.interval_ms)} />
        <Stat
          label="Retention"
          value={formatDuration(backup.retention_ms)}
          hint={
            hourly > 0 &&
            hourly < backup.retention_ms &&
            `One point a day after ${formatDuration(hourly)}`
          }
        />
        <Stat label="Sample checked" value={day} hint={clock.join(' ')} />
      </Stats>
    </>
  );
}

/** Each request lists the object store and is audited, so it is repeated only when the status has news. */
function usePoints(backup: Backup) {
  const news = [backup.newest_point_ms, backup.damaged_objects, backup.unrestorable_points].join();
  const known = useRef(news);
  useEffect(() => {
    if (known.current !== news) void queryClient.invalidateQueries({ queryKey: [POINTS] });
    known.current = news;
  }, [news]);
  // The status names no incomplete point, only their cause.
  const refresh = backup.last_error !== null && Math.min(backup.interval_ms, 60_000);
  return usePaged<RestorePoint>(POINTS, {}, { refresh });
}

function PointsCard({
  backup,
  onRestore,
}: {
  backup: Backup;
  onRestore: (point: RestorePoint) => void;
}) {
  const paged = usePoints(backup);
  const restore: Column<RestorePoint> = {
    header: 'Actions',
    actions: true,
    cell: (row) => (
      <GuardedButton needs={ALTER} small onClick={() => onRestore(row)}>
        Restore from here
      </GuardedButton>
    ),
  };
  return (
    <Card title="Restore points" flush>
      <PagedTable
        paged={paged}
        label="Restore points"
        columns={useSession().read_only ? COLUMNS : [...COLUMNS, restore]}
        rowKey={({ id }) => id}
        empty={<Empty icon="clock" title="No restore point yet" />}
      />
    </Card>
  );
}

const OFF = (
  <Card>
    <Empty icon="clock" title="Backups are off">
      Start the nodes with <code>--object-store</code>.
    </Empty>
  </Card>
);

export function BackupsPage() {
  const query = useApi<Backup>('/cluster/backup');
  const store = currentData(query)?.store;
  const [dialog, setDialog] = useState<{ point?: RestorePoint } | null>(null);
  const [started, setStarted] = useState<StartedRestore[]>([]);
  const write = useAction(() => api.post(POINTS), {
    success: 'Wrote a restore point',
  });
  const actions = !useSession().read_only && store && (
    <>
      <GuardedButton needs={ALTER} busy={write.isPending} onClick={() => write.mutate()}>
        Back up now
      </GuardedButton>
      <GuardedButton needs={ALTER} variant="primary" onClick={() => setDialog({})}>
        Restore topic
      </GuardedButton>
    </>
  );
  return (
    <>
      <PageHeader
        title="Backups"
        description={store && <Visible text={store} />}
        actions={actions}
      />
      <InlineError error={write.error} />
      <Loaded query={query}>
        {(backup) =>
          backup.store === null ? (
            OFF
          ) : (
            <>
              <Status backup={backup} />
              <Permitted needs={ALTER} instead="Restore points are not shown">
                <RestoresCard started={started} />
                <VerificationCard />
                <PointsCard backup={backup} onRestore={(point) => setDialog({ point })} />
              </Permitted>
            </>
          )
        }
      </Loaded>
      {dialog && (
        <RestoreDialog
          point={dialog.point}
          onStarted={(restore) => setStarted([restore, ...started])}
          onClose={() => setDialog(null)}
        />
      )}
    </>
  );
}
