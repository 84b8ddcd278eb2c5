// Compares what groups would miss in two dry runs of a trim.
import type { Trimmed } from '../../api/types';

type Unread = Pick<Trimmed, 'unread' | 'warnings'>;

/** Whether `now` has a loss that `shown` lacks. A new warning may hide one. */
export function losesMore(now: Unread, shown: Unread): boolean {
  const accepted = new Map(shown.unread.map(({ group, records }) => [group, records]));
  return (
    now.unread.some(({ group, records }) => records > (accepted.get(group) ?? 0)) ||
    now.warnings.some((warning) => !shown.warnings.includes(warning))
  );
}
