import { useState, type ChangeEvent } from 'react';
import { useNavigate } from 'react-router';
import { api } from '../../api/client';
import type { NewTopic, TopicSummary } from '../../api/types';
import { Field, FormDialog } from '../../components';
import { links } from '../../lib/url';
import { parseConfigs } from '../configs/values';

const BLANK = { name: '', partitions: '', replicas: '', policy: '', configs: '' };

function toRequest(form: typeof BLANK): NewTopic {
  return {
    name: form.name.trim(),
    partitions: form.partitions ? Number(form.partitions) : undefined,
    replication_factor: form.replicas ? Number(form.replicas) : undefined,
    configs: parseConfigs(form.configs + (form.policy && `\ncleanup.policy=${form.policy}`)),
  };
}

export function CreateTopic({ onClose }: { onClose: () => void }) {
  const navigate = useNavigate();
  const [form, setForm] = useState(BLANK);
  const bind = (field: keyof typeof BLANK) => ({
    value: form[field],
    onChange: (event: ChangeEvent<HTMLInputElement | HTMLSelectElement | HTMLTextAreaElement>) =>
      setForm({ ...form, [field]: event.target.value }),
  });
  return (
    <FormDialog
      title="Create topic"
      submit="Create"
      success={`Created ${form.name}`}
      action={() => api.post<TopicSummary>('/topics', toRequest(form))}
      onSuccess={(topic) => void navigate(links.topic(topic.name))}
      onClose={onClose}
    >
      <Field label="Name" hint="Letters, digits, periods, underscores and hyphens.">
        <input required autoCapitalize="none" spellCheck={false} {...bind('name')} />
      </Field>
      <div className="fields">
        <Field label="Partitions">
          <input type="number" min={1} placeholder="Default" {...bind('partitions')} />
        </Field>
        <Field label="Replication factor">
          <input type="number" min={1} placeholder="Default" {...bind('replicas')} />
        </Field>
      </div>
      <Field label="Cleanup policy">
        <select {...bind('policy')}>
          <option value="">Default</option>
          <option value="delete">delete: remove old records</option>
          <option value="compact">compact: keep each key’s latest record</option>
          <option value="compact,delete">compact and delete</option>
        </select>
      </Field>
      <Field label="Other configs" hint="One NAME=VALUE per line.">
        <textarea rows={3} placeholder="retention.ms=7d" spellCheck={false} {...bind('configs')} />
      </Field>
    </FormDialog>
  );
}
