import { expect, test } from 'vitest';
import { fromLocalInput, toLocalInput } from './time';

test('a time survives the round trip through an input', () => {
  expect(fromLocalInput(toLocalInput('1700000000000'))).toBe(1_700_000_000_000);
  expect(fromLocalInput(toLocalInput('soon'))).toBeNull();
});
