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

function AddPartitions({ topic, onClose }: { topic: TopicSummary; onClose: () => void }) {
  const [count, setCount] = useState(String(topic.partitions + 1));
  return (
    <LossDialog
      title="Add partitions"
      submit="Add"
      success="Added partitions"
      body={{ count: Number(count), expected_topic_id: topic.id, expected_count: topic.partitions }}
      send={(body) => api.post(path`/topics/${topic.name}/partitions`, body)}
      onClose={onClose}
    >
      <Field label="Total partitions" hint={`The topic has ${topic.partitions} now.`}>
        <input
          type="number"
          required
          min={topic.partitions + 1}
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
  const summary = useOutletContext<TopicSummary>();
  const [adding, setAdding] = useState<TopicSummary | null>(null);
  const [moving, setMoving] = useState<PartitionSummary | null>(null);
  const paged = usePaged<PartitionSummary>(path`/topics/${topic}/partitions`, {});
  const reassign: Column<PartitionSummary> = {
    header: 'Actions',
    actions: true,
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
        !summary.mirror && (
          <GuardedButton
            needs={['alter', 'topic', topic]}
            small
            icon="plus"
            onClick={() => setAdding(summary)}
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
      {adding && <AddPartitions topic={adding} onClose={() => setAdding(null)} />}
      {moving && (
        <ReassignDialog topic={summary} current={moving} onClose={() => setMoving(null)} />
      )}
    </Card>
  );
}
