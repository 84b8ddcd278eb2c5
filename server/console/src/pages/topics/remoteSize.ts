import type { Column } from '../../components';
import { formatBytes, NONE } from '../../lib/format';

/** What the object store holds of a tiered topic or partition. */
export const REMOTE_SIZE: Column<{ remote_bytes: number | null }> = {
  header: 'Remote size',
  numeric: true,
  optional: true,
  cell: ({ remote_bytes }) => (remote_bytes ? formatBytes(remote_bytes) : NONE),
};
