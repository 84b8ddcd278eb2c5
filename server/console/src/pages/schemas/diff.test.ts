import { expect, test } from 'vitest';
import { diffLines } from './diff';

test('a change keeps four lines of context on each side', () => {
  const lines = Array.from({ length: 41 }, (_, index) => `line ${index}`);
  const diff = diffLines(lines.join('\n'), lines.with(20, 'new').join('\r\n'));
  expect(diff.slice(4, 8)).toEqual([
    { kind: 'same', text: 'line 19' },
    { kind: 'removed', text: 'line 20' },
    { kind: 'added', text: 'new' },
    { kind: 'same', text: 'line 21' },
  ]);
  expect([diff[0], diff.at(-1)]).toEqual(Array(2).fill({ kind: 'folded', count: 16 }));
});

test('unrelated large texts are one removal and one addition', () => {
  const text = (prefix: string) =>
    Array.from({ length: 1500 }, (_, at) => `${prefix}${at}`).join('\n');
  const kinds = diffLines(text('a'), text('b')).map(({ kind }) => kind);
  expect([kinds.lastIndexOf('removed'), kinds.indexOf('added'), kinds.length]).toEqual([
    1499, 1500, 3000,
  ]);
});
