import { useState } from 'react';
import { Link, useOutletContext } from 'react-router';
import { api, path } from '../../api/client';
import { usePaged } from '../../api/hooks';
import { useSession } from '../../api/session';
import type { PartitionSummary, TopicSummary } from '../../api/types';
import {
  Alert,
  Badge,
  Card,
  Field,
  GuardedButton,
  LossDialog,
  PagedTable,
  type Column,
} from '../../components';
import { formatBytes, formatNumber } from '../../lib/format';
import { links, useName } from '../../lib/url';
import { ReassignDialog } from '../reassignments/ReassignDialog';
import { REMOTE_SIZE } from './remoteSize';

function Replicas({ replicas, in_sync, offline }: PartitionSummary) {
  return (
    <div className="row">
      {replicas.map((id) => {
        if (offline.includes(id))
          return (
            <Badge key={id} tone="danger">
              {id} offline
            </Badge>
          );
        if (!in_sync.includes(id))
          return (
            <Badge key={id} tone="warning">
              {id} out of sync
            </Badge>
          );
        return (
          <Badge key={id} tone="ok" title="In sync">
            {id}
          </Badge>
        );
      })}
    </div>
  );
}

function columnsOf(topic: string): Column<PartitionSummary>[] {
  return [
    {
      header: 'Partition',
      cell: ({ partition }) => (
        <Link to={links.topic(topic, 'records', { partition })}>{partition}</Link>
      ),
    },
    {
      header: 'Leader',
      className: 'nowrap',
      cell: ({ leader }) =>
        leader === null ? (
          <Badge tone="danger">No leader</Badge>
        ) : (
          <Link to={links.broker(leader)}>Broker {leader}</Link>
        ),
    },
    { header: 'Replicas', cell: (row) => <Replicas {...row} /> },
    {
      header: 'Start offset',
      numeric: true,
      optional: true,
      cell: (row) => formatNumber(row.start_offset),
    },
    { header: 'End offset', numeric: true, cell: (row) => formatNumber(row.end_offset) },
    { header: 'Size', numeric: true, optional: true, cell: (row) => formatBytes(row.size_bytes) },
    REMOTE_SIZE,
  ];
}

function AddPartitions(props: { url: string; current: number; onClose: () => void }) {
  const [count, setCount] = useState(String(props.current + 1));
  return (
    <LossDialog
      title="Add partitions"
      submit="Add"
      success="Added partitions"
      body={{ count: Number(count) }}
      send={(body) => api.post(props.url, body)}
      onClose={props.onClose}
    >
      <Field label="Total partitions" hint={`The topic has ${props.current} now.`}>
        <input
          type="number"
          required
          min={props.current + 1}
          value={count}
          onChange={(event) => setCount(event.target.value)}
        />
      </Field>
      <Alert tone="warning">
        Partitions cannot be removed, and new records of a key may go to a different partition than
        its earlier ones.
      </Alert>
    </LossDialog>
  );
}

export function PartitionsTab() {
  const topic = useName();
  const { read_only } = useSession();
  const { mirror } = useOutletContext<TopicSummary>();
  const [adding, setAdding] = useState(false);
  const [moving, setMoving] = useState<PartitionSummary | null>(null);
  const url = path`/topics/${topic}/partitions`;
  const paged = usePaged<PartitionSummary>(url, {});
  const total = paged.query.data?.total;
  const reassign: Column<PartitionSummary> = {
    header: 'Actions',
    actions: true,
    optional: true,
    cell: (row) => (
      <GuardedButton
        needs={['alter', 'cluster']}
        variant="ghost"
        small
        icon="transaction"
        aria-label={`Reassign partition ${row.partition}`}
        onClick={() => setMoving(row)}
      />
    ),
  };
  return (
    <Card
      title="Partitions"
      flush
      actions={
        !read_only &&
        !mirror && (
          <GuardedButton
            needs={['alter', 'topic', topic]}
            small
            icon="plus"
            disabled={!total}
            onClick={() => setAdding(true)}
          >
            Add partitions
          </GuardedButton>
        )
      }
    >
      <PagedTable
        paged={paged}
        label="Partitions"
        columns={read_only ? columnsOf(topic) : [...columnsOf(topic), reassign]}
        rowKey={(row) => row.partition}
      />
      {adding && <AddPartitions url={url} current={total ?? 0} onClose={() => setAdding(false)} />}
      {moving && <ReassignDialog topic={topic} current={moving} onClose={() => setMoving(null)} />}
    </Card>
  );
}
