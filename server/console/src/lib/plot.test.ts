import { expect, test } from 'vitest';
import { axisMax, nearest, segments } from './plot';

test('the axis ends at a round value above the data', () => {
  expect([0, 1, 7, 81, 2500].map((value) => axisMax(value))).toEqual([2, 2, 8, 100, 3000]);
  expect([900, 1010, 5000].map((value) => axisMax(value, true))).toEqual([1024, 1024, 6144]);
});

test('missing values split a line', () => {
  expect(segments([null, [0, 1], [1, 1], null, null, [4, 2]]).map((run) => run.length)).toEqual([
    2, 1,
  ]);
});

test('the pointer selects the closest sample', () => {
  expect([-5, 6, 99].map((x) => nearest([0, 10, 50], x))).toEqual([0, 1, 2]);
});
