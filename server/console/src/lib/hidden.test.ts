import { expect, test } from 'vitest';
import { escapeHidden, splitHidden } from './hidden';

test('control and bidirectional characters are named', () => {
  expect(escapeHidden('a\u202eb\n\u0000')).toBe('aU+202Eb\\nU+0000');
  expect(escapeHidden('👩\u200d💻 장부')).toBe('👩\u200d💻 장부');
});

test('text of several lines keeps its line breaks and tabs', () => {
  expect(splitHidden('a\n\tb\r', true)).toEqual(['a\n\tb', '\\r', '']);
});
