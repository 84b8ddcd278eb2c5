import { expect, test } from 'vitest';
import { losesMore } from './unread';

const run = (groups: Record<string, number>, ...warnings: string[]) => ({
  unread: Object.entries(groups).map(([group, records]) => ({ group, records })),
  warnings,
});

test('a new group, a reset or a silent coordinator outdates the preview of a trim', () => {
  expect(losesMore(run({ a: 1 }), run({}))).toBe(true);
  expect(losesMore(run({ a: 3 }), run({ a: 2, b: 5 }))).toBe(true);
  expect(losesMore(run({}, 'no response'), run({}))).toBe(true);
});

test('groups that keep reading do not outdate it', () => {
  expect(losesMore(run({ a: 1, b: 5 }), run({ a: 2, b: 5, c: 1 }))).toBe(false);
  expect(losesMore(run({}, 'hidden'), run({}, 'hidden'))).toBe(false);
});
