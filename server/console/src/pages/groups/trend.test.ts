import { expect, test } from 'vitest';
import { describeTrend } from './trend';

const everyMinute = (...lags: number[]) => lags.map((lag, at) => ({ time_ms: at * 60_000, lag }));

test('the trend covers the last five minutes', () => {
  expect(describeTrend(everyMinute(0, 900, 1, 1, 1, 1, 400))).toBe('Down 500 in 5 min');
  expect(describeTrend(everyMinute(0, 1500))).toBe('Up 1.5K in 1 min');
  expect(describeTrend(everyMinute(3, 3))).toBe('No change in 1 min');
});

test('one sample is no trend', () => {
  expect(describeTrend(everyMinute(3))).toBeNull();
  expect(describeTrend([])).toBeNull();
});
