import { useState } from 'react';
import { useNavigate } from 'react-router';
import { api, path } from '../../api/client';
import { useApi } from '../../api/hooks';
import type {
  BrokerSummary,
  NewReplicas,
  Page,
  PartitionSummary,
  TopicSummary,
} from '../../api/types';
import { Alert, Field, FormDialog, Visible } from '../../components';
import { links } from '../../lib/url';

interface Props {
  topic: TopicSummary;
  current: PartitionSummary;
  onClose: () => void;
}

const onBrokers = (ids: number[]) => `${ids.length === 1 ? 'broker' : 'brokers'} ${ids.join(', ')}`;

export function ReassignDialog({ topic, current, onClose }: Props) {
  const navigate = useNavigate();
  // While it moves, `replicas` has the old and the new ones.
  const assigned = current.target_replicas ?? current.replicas;
  const [text, setText] = useState(assigned.join(', '));
  const brokers = useApi<Page<BrokerSummary>>('/brokers').data?.items ?? [];
  const names = brokers.map(({ id, rack }) => (rack === null ? id : `${id} (${rack})`));
  const replicas = text.match(/\d+/g)?.map(Number) ?? [];
  const dropped = current.replicas.filter((id) => !replicas.includes(id));
  const isUnchanged = replicas.join() === assigned.join();
  const growth = replicas.length - assigned.length;
  const body: NewReplicas = { replicas, expected_topic_id: topic.id, expected_replicas: assigned };
  return (
    <FormDialog
      title={`Reassign ${topic.name}-${current.partition}`}
      submit="Reassign"
      success={isUnchanged ? 'The replicas are unchanged' : 'The reassignment has begun'}
      danger={growth < 0}
      action={() => api.put(path`/reassignments/${topic.name}/${current.partition}`, body)}
      onSuccess={() => {
        if (!isUnchanged) void navigate(links.reassignments);
      }}
      onClose={onClose}
    >
      {current.target_replicas && (
        <Alert>
          This partition is already moving to {onBrokers(assigned)}. Other replicas replace that
          target.
        </Alert>
      )}
      <Field
        label="Replicas"
        hint={<Visible text={`The first is the preferred leader. Brokers: ${names.join(', ')}.`} />}
      >
        <input
          required
          pattern="\s*\d+([\s,]+\d+)*\s*"
          title="Broker ids, separated by commas"
          autoComplete="off"
          value={text}
          onChange={(event) => setText(event.target.value)}
        />
      </Field>
      {replicas.length > 0 && (dropped.length > 0 || growth !== 0) && (
        <Alert tone="warning">
          {dropped.length > 0 &&
            `The data on ${onBrokers(dropped)} is deleted once the other replicas are in sync. `}
          {growth !== 0 &&
            `This ${growth < 0 ? 'lowers' : 'raises'} the replication factor to ${replicas.length}.`}
        </Alert>
      )}
    </FormDialog>
  );
}
