// The editor for a new schema: it checks compatibility and, unless the node is read-only, registers.
import { useMutation } from '@tanstack/react-query';
import { useState } from 'react';
import { useNavigate } from 'react-router';
import { path, registry } from '../../api/client';
import { onSubject, useDenial } from '../../api/permissions';
import { useSession } from '../../api/session';
import {
  Alert,
  Button,
  Dialog,
  Field,
  FormDialog,
  InlineError,
  toast,
  Visible,
} from '../../components';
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
  const check = useMutation({
    mutationFn: () =>
      registry.post<Verdict>(path`/compatibility/subjects/${subject}/versions`, body(), {
        verbose: true,
      }),
  });
  const edit = (changes: Partial<typeof draft>) => {
    check.reset();
    setDraft({ ...draft, ...changes });
  };
  const fields = (
    <>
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
      <div>
        <Button
          icon="check"
          disabled={!isComplete}
          busy={check.isPending}
          onClick={() => check.mutate()}
        >
          Check compatibility
        </Button>
      </div>
      <InlineError error={check.error} />
      {check.data && <VerdictAlert verdict={check.data} />}
    </>
  );
  if (read_only || denial) {
    return (
      <Dialog title="Check a schema" size="wide" onClose={onClose}>
        <div className="stack">{fields}</div>
      </Dialog>
    );
  }
  return (
    <FormDialog
      title={base ? 'New version' : 'Register a schema'}
      size="wide"
      submit="Register"
      disabled={!isComplete}
      action={() => {
        check.reset();
        return registry.post<{ id: number }>(path`/subjects/${subject}/versions`, body());
      }}
      onSuccess={({ id }) => {
        toast(id === base?.id ? 'This schema is already registered' : `Registered with id ${id}`);
        void navigate(links.subject(subject));
      }}
      onClose={onClose}
    >
      {fields}
    </FormDialog>
  );
}
