// Sets the quotas of a new entity, or changes those of one that has some.
import { useState } from 'react';
import { api } from '../../api/client';
import { usePreview } from '../../api/hooks';
import type { Quota, QuotaChange } from '../../api/types';
import { Field, FormDialog, Notices } from '../../components';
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
  const keys = fields
    .map(({ key }) => key)
    .filter((key) => (quota ? key in typed : Boolean(typed[key]?.trim())));
  const limits = Object.fromEntries(keys.map((key) => [key, typed[key]?.trim() || null]));
  const expected_limits = Object.fromEntries(keys.map((key) => [key, quota?.limits[key] ?? null]));
  const { shown } = usePreview(keys.length > 0 ? [entity, limits] : null, () =>
    api.patch<Quota>('/quotas', { entity, limits, dry_run: true } satisfies QuotaChange),
  );
  return (
    <FormDialog
      title={quota ? describeEntity(quota) : 'Set quota'}
      submit="Save"
      success="Saved the quota"
      disabled={keys.length === 0}
      action={() => api.patch('/quotas', { entity, limits, expected_limits } satisfies QuotaChange)}
      notice={<Notices tone="warning" texts={shown?.warnings ?? []} />}
      onClose={onClose}
    >
      {!quota && <EntityFields entity={entity} onChange={setEntity} />}
      {fields.map(({ key, label, unit, format }) => {
        const parsed = shown?.limits[key];
        const meaning = parsed == null ? unit : format(parsed);
        return (
          <Field key={key} label={label} hint={`${key}, on each broker: ${meaning}`}>
            <input
              autoComplete="off"
              spellCheck={false}
              placeholder="No limit"
              value={typed[key] ?? quota?.limits[key] ?? ''}
              onChange={(event) => setTyped({ ...typed, [key]: event.target.value })}
            />
          </Field>
        );
      })}
    </FormDialog>
  );
}
