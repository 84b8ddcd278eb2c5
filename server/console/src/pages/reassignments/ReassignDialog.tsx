import { useState } from 'react';
import { useNavigate } from 'react-router';
import { api, path } from '../../api/client';
import { useApi } from '../../api/hooks';
import type { BrokerSummary, Page, PartitionSummary } from '../../api/types';
import { Alert, Field, FormDialog, Visible } from '../../components';
import { links } from '../../lib/url';

interface Props {
  topic: string;
  current: PartitionSummary;
  onClose: () => void;
}

export function ReassignDialog({ topic, current, onClose }: Props) {
  const navigate = useNavigate();
  const [text, setText] = useState(current.replicas.join(', '));
  const brokers = useApi<Page<BrokerSummary>>('/brokers').data?.items ?? [];
  const names = brokers.map(({ id, rack }) => (rack === null ? id : `${id} (${rack})`));
  const replicas = text.match(/\d+/g)?.map(Number) ?? [];
  const dropped = current.replicas.filter((id) => !replicas.includes(id));
  return (
    <FormDialog
      title={`Reassign ${topic}-${current.partition}`}
      submit="Reassign"
      success="The reassignment has begun"
      danger={replicas.length < current.replicas.length}
      action={() => api.put(path`/reassignments/${topic}/${current.partition}`, { replicas })}
      onSuccess={() => void navigate(links.reassignments)}
      onClose={onClose}
    >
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
      {dropped.length > 0 && (
        <Alert tone="warning">
          The copy on broker {dropped.join(', ')} is deleted once the other replicas are in sync.
          {replicas.length < current.replicas.length && ' This lowers the replication factor.'}
        </Alert>
      )}
    </FormDialog>
  );
}
