// The Iceberg table that the brokers keep of a topic; nothing if it has none.
import { currentData, useApi } from '../../api/hooks';
import type { Page, TableState, TableStatus } from '../../api/types';
import { Badge, Card, Details, Notices, Visible, type Tone } from '../../components';
import {
  formatBytes,
  formatDuration,
  formatLabel,
  formatNumber,
  formatTime,
  NONE,
  plural,
} from '../../lib/format';

const TONES: Record<TableState, Tone> = {
  starting: 'neutral',
  current: 'ok',
  behind: 'warning',
  gap: 'danger',
  failing: 'danger',
  stopped: 'danger',
};

export function TableCard({ topic }: { topic: string }) {
  const table = currentData(useApi<Page<TableStatus>>('/tables', { topic }))?.items[0];
  // The previous topic's table stays in the query until the next one has loaded.
  if (table?.topic !== topic) return null;
  const tone = TONES[table.state];
  const remedy =
    table.resume_token && `To accept that and continue, run \`jangbu table resume ${topic}\``;
  const lag = `${plural(table.lag_records, 'record')}, ${formatDuration(table.lag_seconds * 1000)}`;
  return (
    <Card title="Iceberg table" actions={<Badge tone={tone}>{formatLabel(table.state)}</Badge>}>
      <Notices tone={tone} texts={[table.reason, remedy]} />
      <Details
        items={[
          ['Mode', formatLabel(table.mode)],
          ['Lag', table.lag_records > 0 ? lag : 'None'],
          ['Last commit', formatTime(table.last_commit_ms)],
          ['Rows', formatNumber(table.rows)],
          ['Undecodable rows', formatNumber(table.undecodable)],
          ['Size', `${formatBytes(table.bytes)} in ${plural(table.files, 'file')}`],
          ['Broker', table.broker ?? NONE],
          ['Location', table.location ? <Visible key="url" text={table.location} /> : NONE],
        ]}
      />
    </Card>
  );
}
