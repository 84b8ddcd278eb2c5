// Reads every object that the restore points need. The node does it, so it outlasts the page.
import { useState } from 'react';
import { api } from '../../api/client';
import { useApi } from '../../api/hooks';
import { useSession } from '../../api/session';
import type { LastVerification, Verification } from '../../api/types';
import { Alert, Button, Card, FormDialog, Loaded, Meter, Notices } from '../../components';
import { formatBytes, formatNumber, formatTime, plural } from '../../lib/format';

const URL = '/cluster/backup/verification';

function Progress({ verification }: { verification: Verification }) {
  const { done_bytes: done, total_bytes: total, broker, started_ms } = verification;
  return (
    <>
      <div className="usage">
        <Meter value={done / total} label="Verified" />
        <span>{total ? `${formatBytes(done)} of ${formatBytes(total)}` : 'Listing objects'}</span>
      </div>
      <p className="muted">
        Running on broker {broker} since {formatTime(started_ms)}.
      </p>
    </>
  );
}

function Result({ verification }: { verification: Verification }) {
  const { state, error, points, objects, damaged, damaged_objects: count } = verification;
  const name = `The verification of ${formatTime(verification.started_ms)}`;
  if (state === 'failed') {
    return <Notices tone="warning" texts={[`${name} has no result: ${error ?? ''}`]} />;
  }
  const found = count ? plural(count, 'damaged or missing object') : 'no damage';
  return (
    <>
      <Alert tone={count ? 'danger' : 'ok'}>
        {name} found {found}. It read {plural(points, 'point')}, {plural(objects, 'object')} and{' '}
        {formatBytes(verification.done_bytes)}.
      </Alert>
      <Notices tone="warning" texts={damaged} />
      {count > damaged.length && (
        <p className="muted">
          And {formatNumber(count - damaged.length)} more, which <code>jangbu backup verify</code>{' '}
          names.
        </p>
      )}
    </>
  );
}

export function VerificationCard() {
  const query = useApi<LastVerification>(URL);
  const [dialog, setDialog] = useState<'start' | 'stop' | null>(null);
  const close = () => setDialog(null);
  const isRunning = query.data?.verification?.state === 'running';
  const action = !useSession().read_only && query.data && (
    <Button small onClick={() => setDialog(isRunning ? 'stop' : 'start')}>
      {isRunning ? 'Stop verifying' : 'Verify backup'}
    </Button>
  );
  return (
    <Card title="Verification" actions={action}>
      <div className="stack">
        <Loaded query={query}>
          {({ verification }) =>
            verification === null ? (
              <p className="muted">No full verification is known. Only samples have been read.</p>
            ) : isRunning ? (
              <Progress verification={verification} />
            ) : (
              <Result verification={verification} />
            )
          }
        </Loaded>
      </div>
      {dialog === 'start' && (
        <FormDialog
          title="Verify backup"
          submit="Verify"
          action={() => api.post(URL)}
          onClose={close}
        >
          <p>
            A broker downloads and checks every object that a restore point needs. The store may
            charge for that. You can leave this page meanwhile.
          </p>
        </FormDialog>
      )}
      {dialog === 'stop' && (
        <FormDialog
          title="Stop verifying"
          submit="Stop"
          action={() => api.delete(URL)}
          onClose={close}
        >
          <p>It ends without a result, and the next one starts over.</p>
        </FormDialog>
      )}
    </Card>
  );
}
