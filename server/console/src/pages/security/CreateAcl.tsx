import { useState } from 'react';
import { api } from '../../api/client';
import type { Acl, StoredAcl } from '../../api/types';
import { Field, FormDialog, Notices } from '../../components';
import { formatLabel } from '../../lib/format';

/** The operations that have an effect on each type of resource. */
const OPERATIONS = {
  topic: [
    'read',
    'write',
    'create',
    'delete',
    'alter',
    'describe',
    'describe_configs',
    'alter_configs',
    'all',
  ],
  group: ['read', 'delete', 'describe', 'describe_configs', 'alter_configs', 'all'],
  cluster: [
    'describe',
    'create',
    'alter',
    'cluster_action',
    'describe_configs',
    'alter_configs',
    'idempotent_write',
    'all',
  ],
  transactional_id: ['write', 'describe', 'all'],
} as const satisfies Record<string, Acl['operation'][]>;

type ResourceType = keyof typeof OPERATIONS;

const CLUSTER = { resource_name: 'kafka-cluster', pattern: 'literal' } as const;

interface ChoiceProps<T> {
  label: string;
  options: readonly T[];
  value: T;
  disabled?: boolean;
  onChange: (value: T) => void;
}

function Choice<T extends string>({ label, options, onChange, ...rest }: ChoiceProps<T>) {
  return (
    <Field label={label}>
      <select {...rest} onChange={(event) => onChange(event.target.value as T)}>
        {options.map((option) => (
          <option key={option} value={option}>
            {formatLabel(option)}
          </option>
        ))}
      </select>
    </Field>
  );
}

export function CreateAcl({ principal, onClose }: { principal: string; onClose: () => void }) {
  const [form, setForm] = useState<Acl & { resource_type: ResourceType }>({
    principal,
    host: '*',
    resource_type: 'topic',
    resource_name: '',
    pattern: 'literal',
    operation: 'read',
    permission: 'allow',
  });
  const set = (changes: Partial<typeof form>) => setForm({ ...form, ...changes });
  const isCluster = form.resource_type === 'cluster';
  const acl = isCluster ? { ...form, ...CLUSTER } : form;
  const text = (field: 'principal' | 'host' | 'resource_name') => (
    <input
      required
      autoCapitalize="none"
      spellCheck={false}
      disabled={isCluster && field === 'resource_name'}
      value={acl[field]}
      onChange={(event) => set({ [field]: event.target.value })}
    />
  );
  const create = () => {
    const name = acl.principal.trim();
    return api.post<StoredAcl>('/acls', {
      ...acl,
      principal: name.includes(':') ? name : `User:${name}`,
      host: acl.host.trim(),
      resource_name: acl.resource_name.trim(),
    });
  };
  return (
    <FormDialog
      title="Create ACL"
      submit="Create"
      success="Created the ACL"
      action={create}
      outcome={({ warnings }) =>
        warnings && (
          <>
            <p>The ACL was created, but may not match what you meant.</p>
            <Notices tone="warning" texts={warnings} />
          </>
        )
      }
      onClose={onClose}
    >
      <Field label="Principal" hint="User:NAME, Group:NAME, or User:* for everyone.">
        {text('principal')}
      </Field>
      <div className="fields">
        <Choice
          label="Resource type"
          options={Object.keys(OPERATIONS) as ResourceType[]}
          value={acl.resource_type}
          onChange={(type) => set({ resource_type: type, operation: OPERATIONS[type][0] })}
        />
        <Choice
          label="Pattern"
          options={['literal', 'prefixed'] as const}
          value={acl.pattern}
          disabled={isCluster}
          onChange={(pattern) => set({ pattern })}
        />
      </div>
      <Field label="Resource name" hint="The literal name * matches every resource of the type.">
        {text('resource_name')}
      </Field>
      <div className="fields">
        <Choice
          label="Operation"
          options={OPERATIONS[acl.resource_type]}
          value={acl.operation}
          onChange={(operation) => set({ operation })}
        />
        <Choice
          label="Permission"
          options={['allow', 'deny'] as const}
          value={acl.permission}
          onChange={(permission) => set({ permission })}
        />
      </div>
      <Field label="Host" hint="The client’s IP address, or * for any.">
        {text('host')}
      </Field>
    </FormDialog>
  );
}
