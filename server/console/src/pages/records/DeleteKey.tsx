// Deletes the key that was looked up, and shows by when its values are gone and what has copies.
import { useQuery } from '@tanstack/react-query';
import { useState, type ReactNode } from 'react';
import { api, path, type Params } from '../../api/client';
import { useSession } from '../../api/session';
import type { Erasure, ErasureDeadline, KeyDeletion } from '../../api/types';
import {
  Alert,
  ConfirmByName,
  Details,
  Dialog,
  GuardedButton,
  Loaded,
  Name,
  Notices,
  Prose,
} from '../../components';
import { formatRanges, formatTime } from '../../lib/format';
import type { Scope } from './api';

const STATES = { never: 'Never', unknown: 'Unknown', none: 'Not stored' };

function Deadline({ state, by_ms, reason }: ErasureDeadline) {
  return (
    <>
      <b>{state === 'by' ? `By ${formatTime(by_ms)}` : STATES[state]}</b>: <Prose text={reason} />
    </>
  );
}

function Deadlines({ places }: { places: Record<string, ErasureDeadline | null> }) {
  const items = Object.entries(places).flatMap(([place, deadline]): [string, ReactNode][] =>
    deadline ? [[`Gone from ${place}`, <Deadline key={place} {...deadline} />]] : [],
  );
  return <Details items={items} />;
}

function Report({ log, disks, tier, backups, copies, notes, unchecked }: Erasure) {
  return (
    <>
      <Deadlines places={{ 'the log': log, disks, 'the tier': tier, backups }} />
      {copies.length === 0 && (
        <p>No copies were found in the dead letters and mirrors that could be checked.</p>
      )}
      {/* The description has the kind, the name and the count. */}
      {copies.map(({ description, remedy, disks, backups }) => (
        <Alert key={description} tone="warning">
          <b>Copy:</b> <Prose text={`${description}; ${remedy}`} />
          <Deadlines places={{ disks, backups }} />
        </Alert>
      ))}
      <Notices tone="info" texts={notes} />
      {unchecked.map((what) => (
        <p key={what} className="muted">
          Not checked: <Prose text={what} />
        </p>
      ))}
    </>
  );
}

function partitionsOf({ partitions }: KeyDeletion): string {
  return `partition${partitions.length === 1 ? '' : 's'} ${formatRanges(partitions)}`;
}

interface DialogProps {
  topic: string;
  lookup: Params;
  onDeleted: (result: KeyDeletion) => void;
  onClose: () => void;
}

function DeleteDialog({ topic, lookup, onDeleted, onClose }: DialogProps) {
  const preview = useQuery({
    queryKey: ['erasure', topic, lookup],
    queryFn: ({ signal }) => api.get<KeyDeletion>(path`/topics/${topic}/erasure`, lookup, signal),
    staleTime: 'static',
    gcTime: 0,
  });
  const { topic_id, partitions = [] } = preview.data ?? {};
  const remove = () =>
    api.delete(path`/topics/${topic}/key`, { ...lookup, topic_id }) as Promise<KeyDeletion>;
  return (
    <ConfirmByName
      title="Delete key"
      size="wide"
      name={topic}
      submit="Delete key"
      disabled={partitions.length === 0}
      action={remove}
      onSuccess={onDeleted}
      onClose={onClose}
    >
      <Loaded query={preview}>
        {(shown) => (
          <>
            <p>
              The key <Name text={String(lookup.key ?? `${lookup.key_base64} (Base64)`)} />{' '}
              {shown.partitions.length > 0
                ? `gets a tombstone in ${partitionsOf(shown)} of`
                : 'has no value to delete in'}{' '}
              <Name text={topic} />.
            </p>
            {shown.partitions.length > 0 && (
              <p>Values that the key gets until you confirm are deleted too, in any partition.</p>
            )}
            <Report {...shown.erasure} />
          </>
        )}
      </Loaded>
    </ConfirmByName>
  );
}

/** `lookup` has the API's key parameters. Every partition is searched, whichever the page shows. */
export function DeleteKey({ scope, lookup }: { scope: Scope; lookup: Params }) {
  const [isOpen, setOpen] = useState(false);
  const [deleted, setDeleted] = useState<KeyDeletion | null>(null);
  const isWritable = !useSession().read_only && scope.isWritable;
  if (!isWritable || (lookup.key ?? lookup.key_base64) == null) return null;
  return (
    <div>
      <GuardedButton
        needs={['write', 'topic', scope.topic]}
        icon="trash"
        onClick={() => setOpen(true)}
      >
        Delete key
      </GuardedButton>
      {isOpen && (
        <DeleteDialog
          topic={scope.topic}
          lookup={lookup}
          onDeleted={setDeleted}
          onClose={() => setOpen(false)}
        />
      )}
      {deleted && (
        <Dialog title="Key deleted" size="wide" onClose={() => setDeleted(null)}>
          <div className="stack">
            <p>The key has a tombstone in {partitionsOf(deleted)}.</p>
            <Report {...deleted.erasure} />
          </div>
        </Dialog>
      )}
    </div>
  );
}
