// Pages of records: the newest first, or forwards from the start, an offset or a time.
import { path, type Params } from '../../api/client';
import { useApi } from '../../api/hooks';
import type { Page, PartitionSummary, Records } from '../../api/types';
import { Button, Card, Empty, Loaded, Loading, TimeInput, Warnings } from '../../components';
import { useDraft } from '../../lib/draft';
import { plural } from '../../lib/format';
import { fromLocalInput, toLocalInput } from '../../lib/time';
import { useUrlParams } from '../../lib/url';
import { PREVIEW_BYTES, useRecords, type Scope } from './api';
import { RecordTable } from './RecordTable';

const PAGE_RECORDS = 50;

/** At most one is set. With none, the newest records are shown. */
type Start = Record<'from' | 'offset' | 'timestamp', string | null>;

function kindOf({ from, offset, timestamp }: Start): string {
  return offset ? 'offset' : timestamp ? 'timestamp' : from ? 'earliest' : 'newest';
}

function StartForm({ start, onChange }: { start: Start; onChange: (start: Params) => void }) {
  const [draft, edit] = useDraft({
    kind: kindOf(start),
    offset: start.offset ?? '',
    time: toLocalInput(start.timestamp),
  });
  const apply = (kind: string) =>
    onChange({
      from: kind === 'earliest' ? kind : null,
      offset: kind === 'offset' ? Number(draft.offset) : null,
      timestamp: kind === 'timestamp' ? fromLocalInput(draft.time) : null,
    });
  const needsValue = (kind: string) => kind === 'offset' || kind === 'timestamp';
  return (
    <form
      className="row"
      onSubmit={(event) => {
        event.preventDefault();
        apply(draft.kind);
      }}
    >
      <select
        aria-label="Start"
        value={draft.kind}
        onChange={({ target: { value } }) => {
          edit({ kind: value });
          if (!needsValue(value)) apply(value);
        }}
      >
        <option value="newest">Newest first</option>
        <option value="earliest">Oldest first</option>
        <option value="offset">From offset</option>
        <option value="timestamp">From time</option>
      </select>
      {draft.kind === 'offset' && (
        <input
          type="number"
          aria-label="Offset"
          placeholder="Offset"
          min={0}
          max={Number.MAX_SAFE_INTEGER}
          required
          value={draft.offset}
          onChange={(event) => edit({ offset: event.target.value })}
        />
      )}
      {draft.kind === 'timestamp' && (
        <TimeInput
          aria-label="Local time"
          required
          value={draft.time}
          onChange={(event) => edit({ time: event.target.value })}
        />
      )}
      {needsValue(draft.kind) && <Button type="submit">Go</Button>}
    </form>
  );
}

function NoRecords({ scope }: { scope: Scope }) {
  const { partition } = scope.params;
  const range = partition ? { cursor: partition, limit: 1 } : { limit: 1000 };
  const url = path`/topics/${scope.topic}/partitions`;
  const { data, isPending } = useApi<Page<PartitionSummary>>(url, range, { refresh: false });
  if (isPending) return <Loading />;
  if (data?.items.some((each) => (each.last_stable_offset ?? 0) > 0)) {
    return (
      <Empty title="No records left">
        Earlier ones have expired, or were deleted, compacted or aborted.
      </Empty>
    );
  }
  return (
    <Empty title={partition ? 'No records in this partition' : 'No records yet'}>
      {scope.isWritable && (
        <>
          To write one from a terminal:
          <pre className="code">echo hello | jangbu produce {scope.topic}</pre>
        </>
      )}
    </Empty>
  );
}

export function Browse({ scope }: { scope: Scope }) {
  const [params, update] = useUrlParams();
  const start: Start = {
    from: params.get('from'),
    offset: params.get('offset'),
    timestamp: params.get('timestamp'),
  };
  const kind = kindOf(start);
  const cursor = params.get('cursor');
  const move = (changes: Params) => update({ cursor: null, ...changes }, { push: true });
  const first = kind === 'newest' ? { last: PAGE_RECORDS } : { ...start, limit: PAGE_RECORDS };
  const query = useRecords<Records>(scope.topic, 'records', {
    ...scope.params,
    ...(cursor ? { cursor, limit: PAGE_RECORDS } : first),
    truncate: PREVIEW_BYTES,
  });
  const page = query.data;
  // The buttons stay enabled while a page loads, so that they keep the focus.
  const pager = (label: string, to: string | null | undefined) => (
    <Button small disabled={!to && !query.isPending} onClick={() => to && move({ cursor: to })}>
      {label}
    </Button>
  );
  const refresh = () => (cursor ? move({}) : void query.refetch());
  const isWhole = !cursor && (kind === 'newest' || kind === 'earliest');
  return (
    <Card flush>
      <div className="records-bar">
        <StartForm start={start} onChange={move} />
        <div className="row">
          <span className="muted" role="status">
            {page && plural(page.records.length, 'record')}
          </span>
          {pager('Older', page?.previous_cursor)}
          {pager('Newer', page?.at_end ? null : page?.next_cursor)}
          <Button
            small
            icon="refresh"
            aria-label="Reload from the start"
            busy={query.isRefetching}
            onClick={refresh}
          />
        </div>
      </div>
      <Loaded query={query}>
        {({ records, warnings }) => (
          <>
            <Warnings warnings={warnings} />
            <RecordTable
              records={kind === 'newest' ? records.toReversed() : records}
              empty={
                warnings.length > 0 || !page?.at_end ? (
                  <Empty title="No records on this page" />
                ) : isWhole ? (
                  <NoRecords scope={scope} />
                ) : (
                  <Empty title="No records from here on">Choose an earlier start.</Empty>
                )
              }
            />
          </>
        )}
      </Loaded>
    </Card>
  );
}
