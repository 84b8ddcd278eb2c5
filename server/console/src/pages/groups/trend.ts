import type { LagSample } from '../../api/types';
import { formatCompact, formatDuration } from '../../lib/format';

const WINDOW_MS = 5 * 60_000;

/** How the lag has changed in the last five minutes; null with fewer than two samples. */
export function describeTrend(trend: LagSample[]): string | null {
  const last = trend.at(-1);
  const first = last && trend.find(({ time_ms }) => time_ms >= last.time_ms - WINDOW_MS);
  if (!first || first === last) return null;
  const change = last.lag - first.lag;
  const span = formatDuration(Math.round((last.time_ms - first.time_ms) / 1000) * 1000);
  if (change === 0) return `No change in ${span}`;
  return `${change > 0 ? 'Up' : 'Down'} ${formatCompact(Math.abs(change))} in ${span}`;
}
