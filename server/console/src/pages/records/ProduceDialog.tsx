// The form that writes one record.
import { useState, type KeyboardEvent } from 'react';
import { api, path } from '../../api/client';
import type { NewPayload, NewRecord, Produced, TopicSummary } from '../../api/types';
import { Button, Field, FormDialog, toast } from '../../components';
import { jsonError } from '../../lib/syntax/json';

interface Draft {
  format: NewPayload['format'] | 'null';
  data: string;
  subject: string;
  version: string;
  message: string;
}

interface Header {
  id: number;
  key: string;
  value: string;
}

const BLANK: Draft = { format: 'text', data: '', subject: '', version: '', message: '' };

function toPayload({ format, data, subject, version, message }: Draft): NewPayload | null {
  if (format === 'null') return null;
  if (format === 'base64') return { format, data: data.replace(/\s/g, '') };
  if (format !== 'schema') return { format, data };
  return {
    format,
    data,
    subject: subject.trim() || undefined,
    version: version ? Number(version) : undefined,
    message: message.trim() || undefined,
  };
}

const errorOf = ({ format, data }: Draft) => (format === 'json' && data ? jsonError(data) : null);

/** As in an input, which could not hold a line break. Shift+Enter adds one. */
function submitOnEnter(event: KeyboardEvent<HTMLTextAreaElement>) {
  if (event.key !== 'Enter' || event.shiftKey || event.nativeEvent.isComposing) return;
  event.preventDefault();
  event.currentTarget.form?.requestSubmit();
}

interface PayloadProps {
  label: 'Key' | 'Value';
  topic: string;
  draft: Draft;
  onChange: (draft: Draft) => void;
}

function PayloadFields({ label, topic, draft, onChange }: PayloadProps) {
  const bind = (name: keyof Draft) => ({
    value: draft[name],
    onChange: (event: { target: { value: string } }) =>
      onChange({ ...draft, [name]: event.target.value }),
  });
  const isKey = label === 'Key';
  const hints: Partial<Record<Draft['format'], string>> = {
    text: isKey ? 'Leave it empty for a record without a key.' : undefined,
    schema: 'JSON, or XML for an XML schema. The broker encodes it.',
  };
  return (
    <>
      <div className="fields">
        <Field label={`${label} format`}>
          <select {...bind('format')}>
            <option value="text">Text</option>
            <option value="json">JSON</option>
            <option value="schema">Registered schema</option>
            <option value="base64">Base64</option>
            {!isKey && <option value="null">Null (tombstone)</option>}
          </select>
        </Field>
        {draft.format === 'schema' && (
          <>
            <Field label={`${label} subject`}>
              <input placeholder={`${topic}-${label.toLowerCase()}`} {...bind('subject')} />
            </Field>
            <Field label="Version">
              <input type="number" min={1} placeholder="Latest" {...bind('version')} />
            </Field>
            <Field label="Protobuf message">
              <input placeholder="First" {...bind('message')} />
            </Field>
          </>
        )}
      </div>
      {draft.format !== 'null' && (
        <Field label={label} hint={hints[draft.format]} error={errorOf(draft)}>
          <textarea
            rows={isKey ? 1 : 7}
            spellCheck={false}
            onKeyDown={isKey ? submitOnEnter : undefined}
            {...bind('data')}
          />
        </Field>
      )}
    </>
  );
}

function HeaderFields(props: { headers: Header[]; onChange: (headers: Header[]) => void }) {
  const { headers, onChange } = props;
  const add = () =>
    onChange([...headers, { id: (headers.at(-1)?.id ?? 0) + 1, key: '', value: '' }]);
  return (
    <>
      {headers.map((header, index) => {
        const edit = (changes: Partial<Header>) =>
          onChange(headers.with(index, { ...header, ...changes }));
        return (
          <div key={header.id} className="row produce-header">
            <input
              aria-label={`Name of header ${index + 1}`}
              placeholder="Header name"
              required
              value={header.key}
              onChange={(event) => edit({ key: event.target.value })}
            />
            <input
              aria-label={`Value of header ${index + 1}`}
              placeholder="Value"
              value={header.value}
              onChange={(event) => edit({ value: event.target.value })}
            />
            <Button
              variant="ghost"
              icon="close"
              aria-label={`Remove header ${index + 1}`}
              onClick={() => onChange(headers.toSpliced(index, 1))}
            />
          </div>
        );
      })}
      <div>
        <Button small icon="plus" onClick={add}>
          Add header
        </Button>
      </div>
    </>
  );
}

export function ProduceDialog({ topic, onClose }: { topic: TopicSummary; onClose: () => void }) {
  const [key, setKey] = useState(BLANK);
  const [value, setValue] = useState(BLANK);
  const [headers, setHeaders] = useState<Header[]>([]);
  const [partition, setPartition] = useState('');
  const produce = async () => {
    const record: NewRecord = {
      partition: partition ? Number(partition) : undefined,
      key: key.data === '' ? null : toPayload(key),
      value: toPayload(value),
      headers: headers.map((header) => ({ key: header.key, value: header.value })),
    };
    const url = path`/topics/${topic.name}/records`;
    const [result] = (await api.post<Produced>(url, { records: [record] })).results;
    if (!result || result.error) throw new Error(result?.error?.message ?? 'no record was written');
    return result;
  };
  return (
    <FormDialog
      title={`Produce to ${topic.name}`}
      size="wide"
      submit="Produce record"
      disabled={errorOf(key) !== null || errorOf(value) !== null}
      action={produce}
      onSuccess={(at) =>
        toast(`Written to partition ${at.partition ?? ''} at offset ${at.offset ?? ''}`)
      }
      onClose={onClose}
    >
      <PayloadFields label="Key" topic={topic.name} draft={key} onChange={setKey} />
      <PayloadFields label="Value" topic={topic.name} draft={value} onChange={setValue} />
      <HeaderFields headers={headers} onChange={setHeaders} />
      <Field label="Partition" hint="Without one, the hash of the key decides.">
        <input
          type="number"
          min={0}
          max={topic.partitions - 1}
          placeholder="Automatic"
          value={partition}
          onChange={(event) => setPartition(event.target.value)}
        />
      </Field>
    </FormDialog>
  );
}
