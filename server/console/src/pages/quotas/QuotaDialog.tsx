// Sets the quotas of a new entity, or changes those of one that has some.
import { useState } from 'react';
import { api } from '../../api/client';
import type { Quota } from '../../api/types';
import { Field, FormDialog } from '../../components';
import { describeEntity, labelOfType, limitsOf, partsOf } from './entity';

const KINDS = ['user', 'client-id', 'user client-id', 'ip'];

interface EntityProps {
  entity: Quota['entity'];
  onChange: (entity: Quota['entity']) => void;
}

function EntityFields({ entity, onChange }: EntityProps) {
  const parts = partsOf({ entity });
  const choose = (kind: string) =>
    onChange(Object.fromEntries(kind.split(' ').map((type) => [type, entity[type] ?? null])));
  return (
    <>
      <Field label="Applies to">
        <select
          value={parts.map(([type]) => type).join(' ')}
          onChange={(event) => choose(event.target.value)}
        >
          {KINDS.map((kind) => (
            <option key={kind} value={kind}>
              {kind.split(' ').map(labelOfType).join(' and ')}
            </option>
          ))}
        </select>
      </Field>
      {parts.map(([type, name]) => (
        <Field key={type} label={labelOfType(type)} hint="Leave it empty to set the default.">
          <input
            value={name ?? ''}
            autoComplete="off"
            spellCheck={false}
            onChange={(event) => onChange({ ...entity, [type]: event.target.value || null })}
          />
        </Field>
      ))}
    </>
  );
}

export function QuotaDialog({ quota, onClose }: { quota?: Quota; onClose: () => void }) {
  const [entity, setEntity] = useState(quota?.entity ?? { user: null });
  const [typed, setTyped] = useState<Record<string, string>>({});
  const fields = limitsOf(entity);
  // Only what was typed is sent, so a new quota leaves the entity's other limits alone.
  const changes = fields.flatMap(({ key }) => {
    const text = typed[key];
    return text === undefined || (!text && !quota) ? [] : [[key, text ? Number(text) : null]];
  });
  return (
    <FormDialog
      title={quota ? describeEntity(quota) : 'Set quota'}
      submit="Save"
      success="Saved the quota"
      disabled={changes.length === 0}
      action={() => api.patch('/quotas', { entity, limits: Object.fromEntries(changes) as object })}
      onClose={onClose}
    >
      {!quota && <EntityFields entity={entity} onChange={setEntity} />}
      {fields.map(({ key, label, unit }) => (
        <Field key={key} label={label} hint={`${key}, ${unit} on each broker`}>
          <input
            type="number"
            step="any"
            min={0}
            placeholder="No limit"
            value={typed[key] ?? quota?.limits[key] ?? ''}
            onChange={(event) => setTyped({ ...typed, [key]: event.target.value })}
          />
        </Field>
      ))}
    </FormDialog>
  );
}
