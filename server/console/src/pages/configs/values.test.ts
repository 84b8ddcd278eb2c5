import { expect, test } from 'vitest';
import { parseConfigs, readable } from './values';

test('configs are read as people paste them', () => {
  const text = '\uFEFF# comment\r\n retention.ms = 5 \r\n\r\na=b=c\nempty=';
  expect(parseConfigs(text)).toEqual({ 'retention.ms': '5', a: 'b=c', empty: '' });
});

test('a line without a name and a repeated name are refused', () => {
  expect(() => parseConfigs('a=1\nretention')).toThrow('line 2');
  expect(() => parseConfigs('a=1\na=2')).toThrow('a is set twice');
});

test('durations and sizes get a readable form', () => {
  expect(readable('retention.ms', '86400000')).toBe('1 d');
  expect(readable('retention.bytes', '-1')).toBe('unlimited');
  expect(readable('segment.bytes', '1073741824')).toBe('1 GiB');
  expect(readable('min.insync.replicas', '2000')).toBeNull();
});
