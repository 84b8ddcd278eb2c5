// Throughput and latency of the whole cluster.
import { useApi } from '../../api/hooks';
import type { Sample, Series } from '../../api/types';
import { Card, Chart, Loaded, Segmented, Warnings } from '../../components';
import { formatBytes, formatCompact, formatDuration } from '../../lib/format';
import { useUrlState } from '../../lib/url';

const WINDOWS = [
  { value: '5', label: '5 min' },
  { value: '15', label: '15 min' },
  { value: '60', label: '1 h' },
] as const;

function Charts({ samples }: { samples: Sample[] }) {
  const times = samples.map((sample) => sample.time_ms);
  const line = (name: string, field: keyof Sample) => ({
    name,
    values: samples.map((sample) => sample[field]),
  });
  return (
    <div className="grid">
      <Chart
        label="Throughput"
        titled
        times={times}
        binary
        format={(value) => `${formatBytes(value)}/s`}
        lines={[line('In', 'bytes_in_per_second'), line('Out', 'bytes_out_per_second')]}
      />
      <Chart
        label="Records produced"
        titled
        times={times}
        format={(value) => `${formatCompact(value)}/s`}
        lines={[line('In', 'records_in_per_second')]}
      />
      <Chart
        label="Produce latency"
        titled
        times={times}
        format={formatDuration}
        lines={[line('p50', 'produce_p50_ms'), line('p99', 'produce_p99_ms')]}
      />
    </div>
  );
}

export function Traffic() {
  const [asked, setMinutes] = useUrlState('minutes', '15');
  const minutes = WINDOWS.find(({ value }) => value === asked)?.value ?? '15';
  const query = useApi<Series>('/cluster/metrics', { window_ms: Number(minutes) * 60_000 });
  return (
    <Card
      title="Traffic"
      actions={
        <Segmented label="Time range" options={WINDOWS} value={minutes} onChange={setMinutes} />
      }
    >
      <div className="stack">
        <Warnings warnings={query.data?.warnings} />
        <Loaded query={query}>{({ samples }) => <Charts samples={samples} />}</Loaded>
      </div>
    </Card>
  );
}
