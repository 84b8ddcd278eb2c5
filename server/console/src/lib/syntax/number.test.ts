import { expect, test } from 'vitest';
import { decodeBase64 } from './hex';
import { encodeInteger, readNumbers } from './number';

test.each([16, 32, 64])('integers of %i bits keep every digit', (bits) => {
  const limit = 1n << BigInt(bits - 1);
  for (const text of [-limit, -1n, 0n, 42n, limit - 1n].map(String)) {
    const bytes = decodeBase64(encodeInteger(text, bits) ?? '');
    expect(readNumbers(bytes)[0]).toEqual({ type: `int${bits}`, text });
  }
  for (const text of [String(limit), '1.5', '']) expect(encodeInteger(text, bits)).toBeNull();
});

test('floats are read, and other sizes are no numbers', () => {
  expect(readNumbers(Uint8Array.of(0x3f, 0xf8, 0, 0, 0, 0, 0, 0))[0]?.text).toBe('1.5');
  expect(readNumbers(Uint8Array.of(0x3d, 0xcc, 0xcc, 0xcd))[1]?.text).toBe('0.1');
  expect(readNumbers(Uint8Array.of(0, 0, 1))).toEqual([]);
});
