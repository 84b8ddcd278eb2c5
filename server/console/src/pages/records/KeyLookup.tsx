// The records of one key: from the key index if the topic has one, else by a search.
import { useState, type ChangeEvent } from 'react';
import type { Params } from '../../api/client';
import type { History } from '../../api/types';
import { Alert, Button, Card, Empty, Field, Loaded, Warnings } from '../../components';
import { useDraft } from '../../lib/draft';
import { plural } from '../../lib/format';
import { useUrlParams } from '../../lib/url';
import { useRegistry } from '../schemas/api';
import { PREVIEW_BYTES, useRecords, type Scope } from './api';
import { RecordTable } from './RecordTable';
import { SearchResults, searchUrl } from './Search';

const HISTORY_RECORDS = 100;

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
                  A key must match byte for byte.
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
  onSubmit: (key: Key) => void;
}

function encodingOf({ key, key_base64, key_schema }: Key, hasSubject: boolean): string {
  if (key_base64 !== null) return 'base64';
  return key_schema || (key === null && hasSubject) ? 'schema' : 'text';
}

function KeyForm({ topic, hasSubject, applied, onSubmit }: FormProps) {
  const [draft, edit] = useDraft({
    encoding: encodingOf(applied, hasSubject),
    key: applied.key_base64 ?? applied.key ?? '',
    subject: applied.key_schema ?? `${topic}-key`,
  });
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
        onSubmit({
          key: draft.encoding === 'base64' ? null : draft.key,
          key_base64: draft.encoding === 'base64' ? draft.key : null,
          key_schema: draft.encoding === 'schema' ? draft.subject : null,
        });
      }}
    >
      <Field label="Key">
        <input className="mono" {...input('key')} />
      </Field>
      <Field label="Encoding">
        <select value={draft.encoding} onChange={(event) => edit({ encoding: event.target.value })}>
          <option value="text">Text</option>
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
  const submit = (key: Key) => {
    if (JSON.stringify(key) === JSON.stringify(applied)) setRun(run + 1);
    else update(key, { push: true });
  };
  return (
    <>
      <KeyForm
        topic={scope.topic}
        hasSubject={subjects.data?.includes(subject) ?? false}
        applied={applied}
        onSubmit={submit}
      />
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
