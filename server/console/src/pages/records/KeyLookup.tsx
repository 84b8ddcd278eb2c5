// The records of one key: from the key index if the topic has one, else by a search.
import { useState, type ChangeEvent } from 'react';
import type { Params } from '../../api/client';
import type { History } from '../../api/types';
import { Alert, Button, Card, Empty, Field, Loaded, Warnings } from '../../components';
import { useDraft } from '../../lib/draft';
import { plural } from '../../lib/format';
import { decodeBase64 } from '../../lib/syntax/hex';
import { encodeInteger, readNumbers } from '../../lib/syntax/number';
import { useUrlParams } from '../../lib/url';
import { useRegistry } from '../schemas/api';
import { PREVIEW_BYTES, useRecords, type Scope } from './api';
import { DeleteKey } from './DeleteKey';
import { RecordTable } from './RecordTable';
import { SearchResults, searchUrl } from './Search';

const HISTORY_RECORDS = 100;
const INTEGER_BITS: Record<string, number> = { int16: 16, int32: 32, int64: 64 };

function KeyHistory({ topic, params }: { topic: string; params: Params }) {
  const [showsAll, setShowsAll] = useState(false);
  const bounds = { limit: HISTORY_RECORDS, truncate: PREVIEW_BYTES };
  const query = useRecords<History>(topic, 'history', { ...params, ...bounds });
  if (showsAll) return <SearchResults url={searchUrl(topic, params)} />;
  return (
    <Card flush>
      <Loaded query={query}>
        {({ records, has_more, warnings }) => (
          <>
            <div className="records-bar">
              <b role="status">{plural(records.length, 'record')}</b>
              <span className="muted">From the key index, newest first</span>
              {has_more && (
                <div className="row">
                  <Button small onClick={() => setShowsAll(true)}>
                    Show all, oldest first
                  </Button>
                </div>
              )}
            </div>
            <Warnings warnings={warnings} />
            <RecordTable
              records={records}
              empty={
                <Empty icon="key" title="No records have this key">
                  Check the encoding. A record’s “History of this key” always uses its exact bytes.
                </Empty>
              }
            />
          </>
        )}
      </Loaded>
    </Card>
  );
}

/** The key in the URL, in the API's parameters. */
type Key = Record<'key' | 'key_base64' | 'key_schema', string | null>;

interface FormProps {
  topic: string;
  /** The registry has the subject TOPIC-key. */
  hasSubject: boolean;
  applied: Key;
  /** The integer type in which `key_base64` was entered. */
  integerType: string | null;
  onSubmit: (key: Key, integerType: string | null) => void;
}

function encodingOf({ key, key_base64, key_schema }: Key, hasSubject: boolean): string {
  if (key_base64 !== null) return 'base64';
  return key_schema || (key === null && hasSubject) ? 'schema' : 'text';
}

function integerOf({ key_base64 }: Key, integerType: string | null) {
  try {
    return readNumbers(decodeBase64(key_base64 ?? '')).find(({ type }) => type === integerType);
  } catch {
    return undefined;
  }
}

function KeyForm({ topic, hasSubject, applied, integerType, onSubmit }: FormProps) {
  const integer = integerOf(applied, integerType);
  const [draft, edit] = useDraft({
    encoding: integer?.type ?? encodingOf(applied, hasSubject),
    key: integer?.text ?? applied.key_base64 ?? applied.key ?? '',
    subject: applied.key_schema ?? `${topic}-key`,
  });
  const bits = INTEGER_BITS[draft.encoding];
  const typed = draft.encoding === 'base64' ? draft.key : null;
  const base64 = bits ? encodeInteger(draft.key.trim(), bits) : typed;
  const problem = bits && base64 === null ? `Enter a signed integer of ${bits} bits.` : '';
  const input = (name: 'key' | 'subject') => ({
    required: true,
    spellCheck: false,
    autoCapitalize: 'none',
    value: draft[name],
    onChange: (event: ChangeEvent<HTMLInputElement>) => edit({ [name]: event.target.value }),
  });
  return (
    <form
      className="records-form"
      onSubmit={(event) => {
        event.preventDefault();
        onSubmit(
          {
            key: base64 === null ? draft.key : null,
            key_base64: base64,
            key_schema: draft.encoding === 'schema' ? draft.subject : null,
          },
          bits ? draft.encoding : null,
        );
      }}
    >
      <Field label="Key">
        <input
          className="mono"
          ref={(element) => element?.setCustomValidity(problem)}
          {...input('key')}
        />
      </Field>
      <Field label="Encoding">
        <select value={draft.encoding} onChange={(event) => edit({ encoding: event.target.value })}>
          <option value="text">Text</option>
          {Object.entries(INTEGER_BITS).map(([type, size]) => (
            <option key={type} value={type}>
              {size}-bit integer
            </option>
          ))}
          <option value="base64">Base64</option>
          <option value="schema">Registered schema</option>
        </select>
      </Field>
      {draft.encoding === 'schema' && (
        <Field label="Subject">
          <input {...input('subject')} />
        </Field>
      )}
      <Button type="submit" icon="key">
        Look up
      </Button>
    </form>
  );
}

export function KeyLookup({ scope, hasIndex }: { scope: Scope; hasIndex: boolean }) {
  const [params, update] = useUrlParams();
  const [run, setRun] = useState(0);
  const applied: Key = {
    key: params.get('key'),
    key_base64: params.get('key_base64'),
    key_schema: params.get('key_schema'),
  };
  const subject = `${scope.topic}-key`;
  const subjects = useRegistry<string[]>('/subjects', { subjectPrefix: subject });
  const lookup = { partition: scope.params.partition, ...applied };
  const url = searchUrl(scope.topic, lookup);
  const submit = (key: Key, key_type: string | null) => {
    if (JSON.stringify(key) === JSON.stringify(applied)) setRun(run + 1);
    else update({ ...key, key_type }, { push: true });
  };
  return (
    <>
      <KeyForm
        topic={scope.topic}
        hasSubject={subjects.data?.includes(subject) ?? false}
        applied={applied}
        integerType={params.get('key_type')}
        onSubmit={submit}
      />
      <DeleteKey scope={scope} lookup={applied} />
      {!hasIndex && (
        <Alert>
          This topic has no key index, so a lookup scans it, oldest first. Compacted topics have
          one, and so do topics with <code>jangbu.key.index=true</code>.
        </Alert>
      )}
      {(applied.key ?? applied.key_base64) === null ? (
        <Card flush>
          <Empty icon="key" title="Look up a key">
            See its latest value and the earlier ones that the topic still holds.
          </Empty>
        </Card>
      ) : hasIndex ? (
        <KeyHistory key={`${run} ${url}`} topic={scope.topic} params={lookup} />
      ) : (
        <SearchResults key={`${run} ${url}`} url={url} />
      )}
    </>
  );
}
