// A search on the brokers, with its progress. It stops at a budget or on request, and can continue.
import { useState } from 'react';
import { withParams, type Params } from '../../api/client';
import { Button, Card, Empty, Loading, Meter } from '../../components';
import { formatBytes, formatNumber, plural } from '../../lib/format';
import { useUrlParams } from '../../lib/url';
import { PREVIEW_BYTES, topicUrl, type Scope } from './api';
import { FilterForm } from './FilterForm';
import { RecordTable } from './RecordTable';
import { isRunning, RECORDS_MAX, useStream, type StreamState } from './stream';
import { StreamNotices } from './StreamNotices';

const MATCHES_PER_REQUEST = 100;

const STATUSES = {
  connecting: 'Searching',
  open: 'Searching',
  reconnecting: 'Reconnecting',
  stopped: 'Cancelled',
  ended: 'Complete',
  failed: 'Failed',
  complete: 'Complete',
  limit: 'Stopped at the match limit',
  time: 'Stopped at the time limit',
  bytes: 'Stopped at the size limit',
};

export function searchUrl(topic: string, params: Params): string {
  const bounds = { limit: MATCHES_PER_REQUEST, truncate: PREVIEW_BYTES };
  return withParams(topicUrl(topic, 'search'), { ...params, ...bounds });
}

function Progress({ state: { progress, reason } }: { state: StreamState }) {
  if (!progress) return null;
  const { scanned_records: scanned, total_records: total } = progress;
  return (
    <>
      <Meter label="Search progress" value={reason === 'complete' ? 1 : scanned / total} />
      <span className="muted">
        Scanned {formatNumber(scanned)} of {plural(total, 'offset')},{' '}
        {formatBytes(progress.scanned_bytes)}
      </span>
    </>
  );
}

function NoMatches({ state }: { state: StreamState }) {
  if (isRunning(state)) return <Loading label="Searching" />;
  if (state.status === 'failed') return null;
  const isComplete = state.reason === 'complete';
  return (
    <Empty icon="search" title={isComplete ? 'No records match' : 'No matches so far'}>
      {!isComplete && 'Continue to search the rest of the topic.'}
    </Empty>
  );
}

export function SearchResults({ url }: { url: string }) {
  const { state, start, stop } = useStream(url);
  const running = isRunning(state);
  const resume = state.status === 'failed' ? 'Retry' : 'Continue';
  return (
    <Card flush>
      <div className="records-bar">
        <b role="status">{STATUSES[state.reason ?? state.status]}</b>
        <span>
          {plural(state.count, 'match', 'matches')}
          {state.count > RECORDS_MAX && `, showing the last ${RECORDS_MAX}`}
        </span>
        <Progress state={state} />
        {state.reason !== 'complete' && (
          <div className="row">
            <Button small icon={running ? 'stop' : 'play'} onClick={running ? stop : start}>
              {running ? 'Cancel' : resume}
            </Button>
          </div>
        )}
      </div>
      <StreamNotices state={state} />
      <RecordTable records={state.records} empty={<NoMatches state={state} />} />
    </Card>
  );
}

export function Search({ scope }: { scope: Scope }) {
  const [params] = useUrlParams();
  const [run, setRun] = useState(0);
  const where = params.get('where');
  const range = { timestamp: params.get('since'), until: params.get('until') };
  const url = searchUrl(scope.topic, { ...scope.params, where, ...range });
  return (
    <>
      <FilterForm submit="Run search" isSearch onRepeat={() => setRun(run + 1)} />
      {(where ?? range.timestamp ?? range.until) ? (
        <SearchResults key={`${run} ${url}`} url={url} />
      ) : (
        <Card flush>
          <Empty icon="search" title="Search this topic">
            The brokers send only the records that match the filter, and whose own timestamp is at
            or after From and before Until.
          </Empty>
        </Card>
      )}
    </>
  );
}
