import { expect, test } from 'vitest';
import { EventParser, readEvents } from './sse';

const STREAM =
  ': alive\n\nevent: record\r\nid: a\r\ndata: one\r\ndata:two\r\n\r\nid: b\r\rdata: 3\n\ndata: cut';

test('events are the same wherever the stream is cut', () => {
  for (let cut = 0; cut <= STREAM.length; cut++) {
    const parser = new EventParser();
    expect([...parser.push(STREAM.slice(0, cut)), ...parser.push(STREAM.slice(cut))]).toEqual([
      { name: 'record', id: 'a', data: 'one\ntwo' },
      { name: 'message', id: 'b', data: '' },
      { name: 'message', id: null, data: '3' },
    ]);
  }
});

test('a character may span chunks', async () => {
  const body = new ReadableStream<Uint8Array>({
    start(controller) {
      for (const byte of new TextEncoder().encode('data: 장부\n\n'))
        controller.enqueue(Uint8Array.of(byte));
      controller.close();
    },
  });
  const data = [];
  for await (const events of readEvents(new Response(body)))
    data.push(...events.map((event) => event.data));
  expect(data).toEqual(['장부']);
});
