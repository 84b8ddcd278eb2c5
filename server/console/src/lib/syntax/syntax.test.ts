import { expect, test } from 'vitest';
import { decodeBase64, hexDump } from './hex';
import { formatJson, parseKeepingSource } from './json';
import { textOf } from './token';
import { formatXml } from './xml';

test('a payload keeps its digits, key order and duplicate keys', () => {
  const data = '{"b":9007199254740993,"1":1.10,"b":{"data":"\\"}\\\\"},"__proto__":[]}';
  const parsed = parseKeepingSource(
    `{"key":"data","value":{"data" : ${data},"size":1},"x":{"data":-0}}`,
    'data',
  );
  expect(parsed).toEqual({ key: 'data', value: { data, size: 1 }, x: { data: '-0' } });
});

test('JSON is indented as JSON.stringify does it', () => {
  const value = { a: [1, {}, [], { 'b:': 'x, "y"' }], c: null, d: { e: true } };
  expect(textOf(formatJson(JSON.stringify(value)))).toBe(JSON.stringify(value, null, 2));
});

test('JSON that is cut short is still shown', () => {
  expect(textOf(formatJson('{"a":[1,\n2],"b":"cu\\', 'line'))).toBe('{"a": [1, 2], "b": "cu\\');
});

test('deep nesting does not make the output quadratic', () => {
  expect(textOf(formatJson('['.repeat(10_000))).length).toBeLessThan(1_000_000);
});

test('XML is indented without changing its text', () => {
  const xml =
    '<?xml version="1.0"?><a x="1>2"> <b> t </b><c/><d> </d><e><![CDATA[<f>]]></e><!-- <g> --></a>';
  expect(textOf(formatXml(xml)).split('\n')).toEqual([
    '<?xml version="1.0"?>',
    '<a x="1>2">',
    '  <b> t </b>',
    '  <c/>',
    '  <d> </d>',
    '  <e><![CDATA[<f>]]></e>',
    '  <!-- <g> -->',
    '</a>',
  ]);
});

test.each(['<', '<a b="', '<!--', '</a>x', 'x<'])('malformed XML %s loses nothing', (xml) => {
  expect(textOf(formatXml(xml))).toBe(xml);
});

test('a hex dump has positions, bytes and ASCII', () => {
  expect(hexDump(decodeBase64('AEH/fkI='), 4)).toBe(
    '000000  00 41 ff 7e  .A.~\n000004  42           B',
  );
});
