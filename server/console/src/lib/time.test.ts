import { expect, test } from 'vitest';
import { fromLocalInput, toLocalInput } from './time';

test('a time survives the round trip through an input', () => {
  for (const ms of [1_700_000_000_000, 1_700_000_000_070, 5]) {
    expect(fromLocalInput(toLocalInput(String(ms)))).toBe(ms);
  }
  expect(fromLocalInput(toLocalInput('soon'))).toBeNull();
});
