import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { RECORDS_MAX, RecordStream } from './stream';

const record = (offset: number) =>
  `event: record\nid: r${offset}\ndata: {"partition":0,"offset":${offset},"value":null}\n\n`;
const end = (reason: string, scanned: number, total: number) =>
  `event: end\ndata: {"reason":"${reason}","scanned_records":${scanned},"total_records":${total},"scanned_bytes":5,"errors":0,"first_error":null,"cursor":"c"}\n\n`;
const failure = (code: string) =>
  `event: failure\ndata: {"error":{"code":"${code}","message":"m"}}\n\n`;

/** Serves one body for each request, and notes where each request resumed. */
function serve(...bodies: string[]) {
  const resumed: (string | null)[] = [];
  vi.stubGlobal('fetch', (_: string, { headers }: RequestInit) => {
    resumed.push(new Headers(headers).get('Last-Event-ID'));
    return Promise.resolve(new Response(bodies.shift()));
  });
  const stream = new RecordStream('/search');
  stream.start();
  return { stream, resumed };
}

const reaches = (stream: RecordStream, status: string) =>
  new Promise<void>((resolve) => {
    stream.subscribe(() => {
      if (stream.snapshot().status === status) resolve();
    });
  });

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] }));
afterEach(() => {
  vi.useRealTimers();
  vi.unstubAllGlobals();
});

test('a broken stream resumes after its last event and drops repeated records', async () => {
  const { stream, resumed } = serve(
    record(0) + record(1) + failure('unavailable'),
    record(1) + record(2) + end('complete', 1, 1),
  );
  await reaches(stream, 'reconnecting');
  const ended = reaches(stream, 'ended');
  await vi.runAllTimersAsync();
  await ended;
  expect(resumed).toEqual([null, 'r1']);
  expect(stream.snapshot().records.map(({ offset }) => offset)).toEqual([0, 1, 2]);
});

test('a stopped stream does not reconnect', async () => {
  const { stream, resumed } = serve(record(0));
  await reaches(stream, 'reconnecting');
  stream.stop();
  await vi.runAllTimersAsync();
  expect(resumed).toHaveLength(1);
});

test('a permanent failure ends the stream', async () => {
  const { stream, resumed } = serve(failure('forbidden'));
  await reaches(stream, 'failed');
  await vi.runAllTimersAsync();
  expect(resumed).toHaveLength(1);
});

test('progress adds up over the requests of a search', async () => {
  const { stream, resumed } = serve(end('time', 30, 100), end('complete', 70, 70));
  await reaches(stream, 'ended');
  stream.start();
  await reaches(stream, 'ended');
  expect(resumed).toEqual([null, 'c']);
  expect(stream.snapshot().progress).toMatchObject({
    scanned_records: 100,
    total_records: 100,
    scanned_bytes: 10,
  });
});

test('only the last records are kept', async () => {
  const count = RECORDS_MAX + 7;
  const { stream } = serve(
    Array.from({ length: count }, (_, offset) => record(offset)).join('') + end('complete', 0, 0),
  );
  await reaches(stream, 'ended');
  expect(stream.snapshot().count).toBe(count);
  expect(stream.snapshot().records[0]?.offset).toBe(7);
});

test('waking resumes a suspended stream, but not a stopped one', async () => {
  const { stream, resumed } = serve(record(0), record(1));
  await reaches(stream, 'reconnecting');
  stream.suspend();
  await vi.runAllTimersAsync();
  expect(resumed).toEqual([null]);
  stream.wake();
  stream.stop();
  stream.wake();
  expect(resumed).toEqual([null, 'r0']);
});
