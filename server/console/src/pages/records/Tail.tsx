// New records as they are committed. A pause closes the stream, and resuming continues where it stopped.
import { useState } from 'react';
import { withParams } from '../../api/client';
import { Badge, Button, Card, Empty, type Tone } from '../../components';
import { plural } from '../../lib/format';
import { useUrlParams } from '../../lib/url';
import { PREVIEW_BYTES, topicUrl, type Scope } from './api';
import { FilterForm } from './FilterForm';
import { RecordTable } from './RecordTable';
import { isRunning, RECORDS_MAX, useStream, type StreamState } from './stream';
import { StreamNotices } from './StreamNotices';

const STATUSES: Record<StreamState['status'], [string, Tone]> = {
  connecting: ['Connecting', 'neutral'],
  open: ['Following', 'ok'],
  reconnecting: ['Reconnecting', 'warning'],
  stopped: ['Paused', 'neutral'],
  ended: ['Ended', 'neutral'],
  failed: ['Failed', 'danger'],
};

function TailResults({ url, onRestart }: { url: string; onRestart: () => void }) {
  const { state, start, stop } = useStream(url, { onlyVisible: true });
  const [label, tone] = STATUSES[state.status];
  const running = isRunning(state);
  const empty = running ? (
    <Empty title="Waiting for records" icon="clock">
      New records appear here as they are written, the newest at the top.
    </Empty>
  ) : (
    <Empty title="No records received" />
  );
  return (
    <Card flush>
      <div className="records-bar">
        <span role="status">
          <Badge tone={tone}>{label}</Badge>
        </span>
        <span className="muted">
          {plural(state.count, 'record')}
          {state.count > RECORDS_MAX && `, showing the last ${RECORDS_MAX}`}
        </span>
        <div className="row">
          <Button small icon={running ? 'pause' : 'play'} onClick={running ? stop : start}>
            {running ? 'Pause' : 'Resume'}
          </Button>
          <Button small title="Clear the list and follow from now" onClick={onRestart}>
            Clear
          </Button>
        </div>
      </div>
      <StreamNotices state={state} />
      <RecordTable records={state.records.toReversed()} empty={empty} />
    </Card>
  );
}

export function Tail({ scope }: { scope: Scope }) {
  const [params] = useUrlParams();
  const [run, setRun] = useState(0);
  const url = withParams(topicUrl(scope.topic, 'tail'), {
    ...scope.params,
    where: params.get('where'),
    truncate: PREVIEW_BYTES,
  });
  const restart = () => setRun(run + 1);
  return (
    <>
      <FilterForm submit="Apply" onRepeat={restart} />
      <TailResults key={`${run} ${url}`} url={url} onRestart={restart} />
    </>
  );
}
