// The records of one key: from the key index if the topic has one, else by a search.
import { useState } from 'react';
import type { Params } from '../../api/client';
import type { History } from '../../api/types';
import { Alert, Button, Card, Empty, Field, Loaded, Warnings } from '../../components';
import { plural } from '../../lib/format';
import { useUrlParams } from '../../lib/url';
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

export function KeyLookup({ scope, hasIndex }: { scope: Scope; hasIndex: boolean }) {
  const [params, update] = useUrlParams();
  const [run, setRun] = useState(0);
  const name = params.has('key_base64') ? 'key_base64' : 'key';
  const key = params.get(name);
  const applied = { source: JSON.stringify([name, key]), name, key: key ?? '' };
  const [draft, setDraft] = useState(applied);
  if (draft.source !== applied.source) setDraft(applied);
  const lookup = { partition: scope.params.partition, [name]: key };
  const url = searchUrl(scope.topic, lookup);
  return (
    <>
      <form
        className="records-form"
        onSubmit={(event) => {
          event.preventDefault();
          if (draft.name === name && draft.key === key) setRun(run + 1);
          else update({ key: null, key_base64: null, [draft.name]: draft.key }, { push: true });
        }}
      >
        <Field label="Key">
          <input
            className="mono"
            required
            spellCheck={false}
            autoCapitalize="none"
            value={draft.key}
            onChange={(event) => setDraft({ ...draft, key: event.target.value })}
          />
        </Field>
        <Field label="Encoding">
          <select
            value={draft.name}
            onChange={(event) => setDraft({ ...draft, name: event.target.value })}
          >
            <option value="key">Text</option>
            <option value="key_base64">Base64</option>
          </select>
        </Field>
        <Button type="submit" icon="key">
          Look up
        </Button>
      </form>
      {!hasIndex && (
        <Alert>
          This topic has no key index, so a lookup scans it, oldest first. Compacted topics have
          one, and so do topics with <code>jangbu.key.index=true</code>.
        </Alert>
      )}
      {key === null ? (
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
