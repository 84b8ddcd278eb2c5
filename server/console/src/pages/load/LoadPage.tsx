// Who causes the load: the busiest partitions and connections.
import { Link } from 'react-router';
import type {
  ConnectionLoad,
  ConnectionSample,
  HotPartitions,
  PartitionLoad,
} from '../../api/types';
import {
  Badge,
  Card,
  Empty,
  Loaded,
  PageHeader,
  SearchBox,
  Table,
  Warnings,
  type Column,
} from '../../components';
import { formatBytes, formatCompact, formatNumber, NONE, plural } from '../../lib/format';
import { links, useUrlState } from '../../lib/url';
import { formatSeconds } from '../groups/Findings';
import { formatRate, named, SampleControls, useSample } from './sample';

const PARTITION_COLUMNS: Column<PartitionLoad>[] = [
  {
    header: 'Partition',
    cell: ({ topic, partition }) => (
      <Link className="name" to={links.partitionLoad(topic, partition)}>
        {topic}-{partition}
      </Link>
    ),
  },
  { header: 'Leader', numeric: true, optional: true, cell: ({ leader }) => leader ?? NONE },
  { header: 'Records/s', numeric: true, cell: (row) => formatCompact(row.records_in_per_second) },
  { header: 'In', numeric: true, cell: (row) => formatRate(row.bytes_in_per_second) },
  { header: 'Out', numeric: true, cell: (row) => formatRate(row.bytes_out_per_second) },
];

/** A value with a second one below it. */
const pair = (first: React.ReactNode, second: React.ReactNode) => (
  <div className="nowrap">
    <div>{first}</div>
    <div className="hint">{second}</div>
  </div>
);

const CONNECTION_COLUMNS: Column<ConnectionLoad>[] = [
  { header: 'Client', cell: (row) => pair(named(row.client_id), named(row.software)) },
  { header: 'Principal', cell: (row) => pair(named(row.principal), row.address) },
  { header: 'Broker', optional: true, cell: (row) => pair(row.broker, row.listener) },
  {
    header: 'In',
    numeric: true,
    cell: (row) => pair(formatRate(row.bytes_in_per_second), formatBytes(row.bytes_in)),
  },
  {
    header: 'Out',
    numeric: true,
    cell: (row) => pair(formatRate(row.bytes_out_per_second), formatBytes(row.bytes_out)),
  },
  {
    header: 'Requests',
    numeric: true,
    cell: (row) => pair(`${formatCompact(row.requests_per_second)}/s`, formatNumber(row.requests)),
  },
  {
    header: 'Errors',
    numeric: true,
    cell: (row) => pair(formatNumber(row.errors), row.last_error),
  },
  {
    header: 'Throttled',
    numeric: true,
    cell: (row) => formatSeconds(row.throttled_seconds || null),
  },
  {
    header: 'Age',
    numeric: true,
    cell: (row) => (row.open ? formatSeconds(row.age_seconds) : <Badge>Closed</Badge>),
  },
  { header: 'Last API', optional: true, cell: (row) => row.last_api ?? NONE },
];

function ConnectionTable({ sample }: { sample: ConnectionSample }) {
  const { connections, total, opened, warnings } = sample;
  return (
    <>
      <Warnings warnings={warnings} />
      <Table
        label="Connections"
        columns={CONNECTION_COLUMNS}
        rows={connections}
        rowKey={(row) => `${row.broker} ${row.listener} ${row.address} ${row.age_seconds}`}
        empty={<Empty title="No connections" />}
      />
      <p className="pager muted">
        {formatNumber(connections.length)} of {plural(total, 'connection')}; {formatNumber(opened)}{' '}
        opened during the sample. Totals count from the start of a connection.
      </p>
    </>
  );
}

export function LoadPage() {
  const [q, setQ] = useUrlState('q');
  const partitions = useSample<HotPartitions>('/load/partitions');
  const connections = useSample<ConnectionSample>('/load/connections', { q: q.trim() || null });
  return (
    <>
      <PageHeader
        title="Load"
        description="The busiest partitions and Kafka clients. Open a partition for its producers and keys."
        actions={<SampleControls queries={[partitions, connections]} />}
      />
      <Card title="Hot partitions" flush>
        <Loaded query={partitions}>
          {(sample) => (
            <>
              <Warnings warnings={sample.warnings} />
              <Table
                label="Hot partitions"
                columns={PARTITION_COLUMNS}
                rows={sample.partitions}
                rowKey={({ topic, partition }) => `${topic}:${partition}`}
                empty={<Empty title="No records were produced or fetched during the sample" />}
              />
            </>
          )}
        </Loaded>
      </Card>
      <Card
        title="Connections"
        flush
        actions={<SearchBox label="Search connections" value={q} onChange={setQ} />}
      >
        <Loaded query={connections}>{(sample) => <ConnectionTable sample={sample} />}</Loaded>
      </Card>
    </>
  );
}
