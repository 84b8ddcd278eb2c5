// The editor for a new schema: it checks compatibility and, unless the node is read-only, registers.
import { useState } from 'react';
import { useNavigate } from 'react-router';
import { path, registry, withParams } from '../../api/client';
import { onSubject, useDenial } from '../../api/permissions';
import { useSession } from '../../api/session';
import { Alert, Field, FormDialog, toast, Visible } from '../../components';
import { jsonError } from '../../lib/syntax/json';
import { textOf } from '../../lib/syntax/token';
import { links } from '../../lib/url';
import {
  formatSchema,
  TYPES,
  type Reference,
  type Schema,
  type SchemaType,
  type Version,
} from './api';

interface Verdict {
  is_compatible: boolean;
  messages?: string[];
}

function VerdictAlert({ verdict }: { verdict: Verdict }) {
  if (verdict.is_compatible) return <Alert tone="ok">The schema is compatible.</Alert>;
  return (
    <Alert tone="danger">
      <b>The schema is not compatible.</b>
      <ul className="schema-reasons">
        {verdict.messages?.map((message, index) => (
          <li key={index}>
            <Visible text={message} />
          </li>
        ))}
      </ul>
    </Alert>
  );
}

/** Starts from `base` for a new version, and empty for a new subject. */
export function SchemaDialog({ base, onClose }: { base?: Version; onClose: () => void }) {
  const navigate = useNavigate();
  const { read_only } = useSession();
  const denial = useDenial(base ? onSubject('write', base.subject) : ['write', 'topic']);
  const [draft, setDraft] = useState(() => ({
    subject: base?.subject ?? '',
    schemaType: base?.schemaType ?? 'AVRO',
    schema: !base ? '' : base.schemaType === 'XML' ? base.schema : textOf(formatSchema(base)),
    references: base?.references?.length ? JSON.stringify(base.references) : '',
  }));
  const subject = base?.subject ?? draft.subject.trim();
  const referencesError = draft.references.trim() ? jsonError(draft.references) : null;
  const isComplete = subject !== '' && draft.schema.trim() !== '' && referencesError === null;
  const body = (): Schema => ({
    schemaType: draft.schemaType,
    schema: draft.schema,
    references: JSON.parse(draft.references.trim() || '[]') as Reference[],
    // The registry does not carry these over to a new version.
    metadata: base?.metadata,
    ruleSet: base?.ruleSet,
  });
  const edit = (changes: Partial<typeof draft>) => setDraft({ ...draft, ...changes });
  const check = async () => {
    const url = path`/compatibility/subjects/${subject}/versions`;
    return <VerdictAlert verdict={await registry.post<Verdict>(url, body(), { verbose: true })} />;
  };
  // Registering a schema that the subject has adds nothing, and the response does not say so.
  const register = async () => {
    const url = path`/subjects/${subject}`;
    const before = await registry.post<Version>(url, body()).catch(() => null);
    const { id } = await registry.post<{ id: number }>(`${url}/versions`, body());
    return { id, version: before?.id === id ? before.version : null };
  };
  const readOnly = read_only || denial !== null;
  return (
    <FormDialog
      title={readOnly ? 'Check a schema' : base ? 'New version' : 'Register a schema'}
      size="wide"
      submit="Register"
      disabled={!isComplete}
      readOnly={readOnly}
      check={{ label: 'Check compatibility', run: check }}
      action={register}
      onSuccess={({ id, version }) => {
        toast(
          version
            ? `This schema is already version ${version}; nothing was added`
            : `Registered with id ${id}`,
        );
        void navigate(withParams(links.subject(subject), { version }));
      }}
      onClose={onClose}
    >
      <div className="fields">
        <Field label="Subject">
          <input
            placeholder="orders-value"
            disabled={base !== undefined}
            spellCheck={false}
            autoCapitalize="none"
            value={draft.subject}
            onChange={(event) => edit({ subject: event.target.value })}
          />
        </Field>
        <Field label="Type">
          <select
            value={draft.schemaType}
            onChange={(event) => edit({ schemaType: event.target.value as SchemaType })}
          >
            {Object.entries(TYPES).map(([type, label]) => (
              <option key={type} value={type}>
                {label}
              </option>
            ))}
          </select>
        </Field>
      </div>
      <Field label="Schema">
        <textarea
          rows={13}
          spellCheck={false}
          value={draft.schema}
          onChange={(event) => edit({ schema: event.target.value })}
        />
      </Field>
      <Field label="References (optional)" error={referencesError}>
        <textarea
          rows={2}
          spellCheck={false}
          placeholder='[{"name": "Address", "subject": "address", "version": 1}]'
          value={draft.references}
          onChange={(event) => edit({ references: event.target.value })}
        />
      </Field>
    </FormDialog>
  );
}
