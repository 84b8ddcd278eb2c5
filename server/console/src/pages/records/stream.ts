// A tail or a search that can be stopped and resumed, and that reconnects after a failure of the node.
import { useEffect, useState, useSyncExternalStore } from 'react';
import { ApiError, parseError, send } from '../../api/client';
import type { RecordView, SearchEnd, SearchProgress, StreamWarning } from '../../api/types';
import { parseRecords } from './api';
import { readEvents, type ServerEvent } from './sse';

/** Older records are dropped from the page. */
export const RECORDS_MAX = 500;
const WARNINGS_MAX = 5;
const RENDER_MS = 150;
const RETRY_MS = 1000;
const TRANSIENT_STATUSES = [0, 429, 502, 503, 504];
const TRANSIENT_CODES = ['unavailable', 'timeout', 'too_many_requests'];

export interface StreamState {
  status: 'connecting' | 'open' | 'reconnecting' | 'stopped' | 'ended' | 'failed';
  /** In order of arrival. */
  records: RecordView[];
  /** Includes dropped records. */
  count: number;
  warnings: string[];
  /** Summed over all requests of a search. */
  progress: Omit<SearchProgress, 'cursor' | 'matches'> | null;
  reason: SearchEnd['reason'] | null;
  error: unknown;
}

export const isRunning = ({ status }: StreamState) =>
  status === 'connecting' || status === 'open' || status === 'reconnecting';

/** A body that breaks off is reported as a TypeError. */
const isTransient = (error: unknown) =>
  error instanceof ApiError
    ? TRANSIENT_STATUSES.includes(error.status) || TRANSIENT_CODES.includes(error.code)
    : error instanceof TypeError;

/** Each request of a search counts from zero, over what is left. */
function addProgress(before: StreamState['progress'], now: SearchProgress) {
  const scanned = before?.scanned_records ?? 0;
  const missing = now.missing_fields;
  return {
    scanned_records: scanned + now.scanned_records,
    total_records: scanned + now.total_records,
    scanned_bytes: (before?.scanned_bytes ?? 0) + now.scanned_bytes,
    errors: (before?.errors ?? 0) + now.errors,
    first_error: before?.first_error ?? now.first_error,
    missing_fields:
      before?.missing_fields?.filter((it) => missing?.includes(it) ?? true) ?? missing,
  };
}

export class RecordStream {
  private state: StreamState = {
    status: 'connecting',
    records: [],
    count: 0,
    warnings: [],
    progress: null,
    reason: null,
    error: null,
  };
  private rendered = this.state;
  private timer: ReturnType<typeof setTimeout> | undefined;
  private readonly listeners = new Set<() => void>();
  private controller = new AbortController();
  private lastId: string | null = null;
  /** The last offset of each partition: a resumed stream may repeat records. */
  private readonly offsets = new Map<number, number>();

  constructor(private readonly url: string) {}

  readonly snapshot = () => this.rendered;

  readonly subscribe = (listener: () => void) => {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  };

  /** Starts, or resumes after the last event. */
  readonly start = () => {
    this.controller.abort();
    this.controller = new AbortController();
    this.publish({ status: 'connecting', reason: null, error: null });
    void this.run(this.controller.signal);
  };

  readonly stop = () => {
    this.controller.abort();
    this.publish({ status: 'stopped' });
  };

  /** Gives up the connection of a running stream until `wake`. */
  suspend() {
    this.controller.abort();
  }

  wake() {
    if (isRunning(this.state) && this.controller.signal.aborted) this.start();
  }

  private publish(changes: Partial<StreamState> = {}) {
    clearTimeout(this.timer);
    this.timer = undefined;
    this.rendered = this.state = { ...this.state, ...changes };
    for (const listener of this.listeners) listener();
  }

  private async run(signal: AbortSignal) {
    for (;;) {
      let error: unknown = null;
      try {
        if (await this.read(signal)) return;
      } catch (thrown) {
        error = thrown;
      }
      if (signal.aborted) return;
      const retries = error === null || isTransient(error);
      this.publish({ status: retries ? 'reconnecting' : 'failed', error });
      if (!retries) return;
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    }
  }

  /** One request. True if the server ended the stream on purpose. */
  private async read(signal: AbortSignal): Promise<boolean> {
    signal.throwIfAborted();
    const headers = this.lastId === null ? undefined : { 'Last-Event-ID': this.lastId };
    const response = await send('GET', this.url, { signal, headers });
    signal.throwIfAborted();
    this.publish({ status: 'open', error: null });
    const before = this.state.progress;
    for await (const events of readEvents(response)) {
      signal.throwIfAborted();
      const arrived: RecordView[] = [];
      try {
        for (const event of events) this.apply(event, before, arrived);
      } finally {
        const records = [...this.state.records, ...arrived].slice(-RECORDS_MAX);
        this.state = { ...this.state, records, count: this.state.count + arrived.length };
      }
      if (this.state.reason) {
        this.publish({ status: 'ended' });
        return true;
      }
      this.timer ??= setTimeout(() => this.publish(), RENDER_MS);
    }
    return false;
  }

  private apply(event: ServerEvent, before: StreamState['progress'], arrived: RecordView[]) {
    this.lastId = event.id ?? this.lastId;
    if (event.name === 'failure') throw parseError(500, event.data);
    if (event.name === 'record') {
      const record = parseRecords(event.data) as RecordView;
      if (record.offset <= (this.offsets.get(record.partition) ?? -1)) return;
      this.offsets.set(record.partition, record.offset);
      arrived.push(record);
    } else if (event.name === 'warning') {
      const { message } = JSON.parse(event.data) as StreamWarning;
      const warnings = [...new Set([...this.state.warnings, message])].slice(-WARNINGS_MAX);
      this.state = { ...this.state, warnings };
    } else if (event.name === 'progress' || event.name === 'end') {
      const now = JSON.parse(event.data) as SearchProgress & Partial<SearchEnd>;
      this.lastId = now.cursor;
      this.state = {
        ...this.state,
        progress: addProgress(before, now),
        reason: now.reason ?? null,
      };
    }
  }
}

/**
 * Streams `url` while the component is mounted. For another URL, give the component another key.
 *
 * A browser has six connections to a node for all its tabs, so an endless stream needs `onlyVisible`.
 */
export function useStream(url: string, { onlyVisible = false } = {}) {
  const [stream] = useState(() => new RecordStream(url));
  useEffect(() => {
    const follow = () => (onlyVisible && document.hidden ? stream.suspend() : stream.wake());
    stream.start();
    follow();
    document.addEventListener('visibilitychange', follow);
    return () => {
      document.removeEventListener('visibilitychange', follow);
      stream.stop();
    };
  }, [stream, onlyVisible]);
  const state = useSyncExternalStore(stream.subscribe, stream.snapshot);
  return { state, start: stream.start, stop: stream.stop };
}
