// The traffic of one partition, and its top producers and keys.
import { useParams } from 'react-router';
import { path } from '../../api/client';
import type { KeyLoad, KeySample, PartitionSample, ProducerLoad } from '../../api/types';
import {
  Badge,
  Card,
  Empty,
  Loaded,
  Name,
  PageHeader,
  Stat,
  Stats,
  Table,
  Warnings,
  type Column,
} from '../../components';
import { formatBytes, formatCompact, formatNumber, formatPercent, plural } from '../../lib/format';
import { links } from '../../lib/url';
import { formatRate, named, SampleControls, useSample } from './sample';

const PRODUCER_COLUMNS: Column<ProducerLoad>[] = [
  { header: 'Client', cell: (row) => named(row.client_id) },
  { header: 'Principal', cell: (row) => named(row.principal) },
  { header: 'Host', cell: (row) => named(row.host) },
  { header: 'Records/s', numeric: true, cell: (row) => formatCompact(row.records_per_second) },
  { header: 'In', numeric: true, cell: (row) => formatRate(row.bytes_per_second) },
];

function KeyCell({ row: { key, base64 } }: { row: KeyLoad }) {
  if (key === null) return <span className="muted">No key</span>;
  return (
    <>
      <Name text={key} /> {base64 && <Badge>Base64</Badge>}
    </>
  );
}

function KeysCard({ sample }: { sample: KeySample }) {
  const { keys, records, start_offset, end_offset } = sample;
  const columns: Column<KeyLoad>[] = [
    { header: 'Key', cell: (row) => <KeyCell row={row} /> },
    { header: 'Share', numeric: true, cell: (row) => formatPercent(row.records / records) },
    { header: 'Records', numeric: true, cell: (row) => formatNumber(row.records) },
    { header: 'Size', numeric: true, cell: (row) => formatBytes(row.bytes) },
  ];
  const offsets = `${formatNumber(start_offset)} to ${formatNumber(end_offset - 1)}`;
  const scope = records > 0 && (
    <span className="muted">
      Of {plural(records, 'record')} at offsets {offsets}
    </span>
  );
  return (
    <Card title="Top keys" flush actions={scope}>
      <Table
        label="Top keys"
        columns={columns}
        rows={keys}
        rowKey={(row) => keys.indexOf(row)}
        empty={<Empty title="The partition has no records on its disks" />}
      />
    </Card>
  );
}

function Sample({ sample: { traffic, producers, keys, warnings } }: { sample: PartitionSample }) {
  return (
    <>
      <Warnings warnings={warnings} />
      <Stats>
        <Stat label="Records/s" value={formatCompact(traffic?.records_in_per_second ?? 0)} />
        <Stat label="In" value={formatRate(traffic?.bytes_in_per_second)} />
        <Stat label="Out" value={formatRate(traffic?.bytes_out_per_second)} />
      </Stats>
      <Card title="Top producers" flush>
        <Table
          label="Top producers"
          columns={PRODUCER_COLUMNS}
          rows={producers}
          rowKey={(row) => producers.indexOf(row)}
          empty={<Empty title="No records were produced during the sample" />}
        />
      </Card>
      {keys && <KeysCard sample={keys} />}
    </>
  );
}

export function PartitionLoadPage() {
  const { topic = '', partition = '' } = useParams();
  const query = useSample<PartitionSample>(path`/load/partitions/${topic}/${partition}`);
  return (
    <>
      <PageHeader
        title={`${topic}-${partition}`}
        parent={{ label: 'Load', to: links.load }}
        actions={<SampleControls queries={[query]} />}
      />
      <Loaded query={query}>{(sample) => <Sample sample={sample} />}</Loaded>
    </>
  );
}
