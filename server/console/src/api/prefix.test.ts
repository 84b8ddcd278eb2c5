import { expect, test } from 'vitest';
import { prefixOf } from './prefix';

test.each([
  ['/', 0, ''],
  ['/ui/topics', 2, ''],
  ['/kafka', 0, '/kafka'],
  ['/kafka/ui/', 0, '/kafka/ui'],
  ['/ui/ui/topics/ui', 3, '/ui'],
  ['/kafka/ui/groups/a%2F%2fb%252F', 4, '/kafka'],
  ['//other.example/ui', 1, '/other.example'],
])('%s with %i segments of the node has the prefix "%s"', (pathname, depth, prefix) => {
  expect(prefixOf(pathname, depth)).toBe(prefix);
});
