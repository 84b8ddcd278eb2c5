import { expect, test } from 'vitest';
import { parseError, path, withParams } from './client';

test('a name cannot leave its path segment', () => {
  expect(path`/groups/${'a/b?c#%2F'}/offsets`).toBe('/groups/a%2Fb%3Fc%23%252F/offsets');
});

test('only absent parameters are left out', () => {
  expect(withParams('/t', { a: 0, b: '', c: null, d: undefined, e: false })).toBe(
    '/t?a=0&b=&e=false',
  );
});

test.each([
  ['{"error":{"code":"conflict","message":"exists"}}', 'conflict', 'exists'],
  ['{"error_code":40401,"message":"no subject"}', '40401', 'no subject'],
  ['<html>Bad Gateway</html>', 'unknown', 'the server responded with status 502'],
])('the error %s has a code and a message', (body, code, message) => {
  expect(parseError(502, body)).toMatchObject({ code, message });
});
