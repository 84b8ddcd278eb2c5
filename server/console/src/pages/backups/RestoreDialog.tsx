// Restores the topic and the point that it shows. The node refuses if they are others by then.
import { useQuery } from '@tanstack/react-query';
import { useEffect, useState } from 'react';
import { api, ApiError } from '../../api/client';
import type { NewRestore, PointTopics, RestorePoint, StartedRestore } from '../../api/types';
import { Checkbox, Field, FormDialog, TimeInput } from '../../components';
import { formatTime } from '../../lib/format';
import { fromLocalInput } from '../../lib/time';
import { PointTopicList } from './PointTopicList';

const TYPING_PAUSE_MS = 300;

/** Each request reads the object store and is audited, so it waits until the time has been typed. */
function usePointTopics(time: number | null) {
  const [time_ms, setTime] = useState(time);
  useEffect(() => {
    const timer = setTimeout(() => setTime(time), TYPING_PAUSE_MS);
    return () => clearTimeout(timer);
  }, [time]);
  const params = { time_ms, with_earlier: time_ms === null };
  const query = useQuery({
    queryKey: ['/cluster/backup/topics', params],
    queryFn: ({ signal }) => api.get<PointTopics>('/cluster/backup/topics', params, signal),
    staleTime: 'static',
    gcTime: 0,
  });
  return { query, isCurrent: time_ms === time && !query.isFetching };
}

interface Props {
  /** Without one, the dialog asks for a time. */
  point?: RestorePoint;
  onStarted: (restore: StartedRestore) => void;
  onClose: () => void;
}

export function RestoreDialog({ point, onStarted, onClose }: Props) {
  const [topic, setTopic] = useState('');
  const [name, setName] = useState('');
  const [time, setTime] = useState('');
  const [allowGaps, setAllowGaps] = useState(false);
  const [chosenId, setChosenId] = useState<string | null>(null);
  const asked = point?.time_ms ?? fromLocalInput(time);
  const { query, isCurrent } = usePointTopics(asked);
  const topics = query.data?.topics ?? [];
  // Several topics may have had the name. The newest comes first.
  const named = topics.filter((each) => each.name === topic.trim());
  const chosen = named.find(({ id }) => id === chosenId) ?? named[0];
  const body: NewRestore = {
    topic: topic.trim(),
    new_name: name.trim() || null,
    time_ms: chosen?.time_ms ?? asked,
    point_id: point?.id ?? chosen?.point_id,
    topic_id: chosen?.id,
    allow_gaps: allowGaps,
  };
  const target = body.new_name ?? body.topic;
  const isTaken = topics.some((each) => each.exists && each.name === target);
  const from = point?.time_ms ?? chosen?.time_ms;
  const restore = () =>
    api.post<StartedRestore>('/cluster/backup/restores', body).catch((error: unknown) => {
      if (error instanceof ApiError && error.status === 409) void query.refetch();
      throw error;
    });
  return (
    <FormDialog
      title="Restore topic"
      submit="Restore"
      action={restore}
      disabled={!isCurrent}
      onSuccess={onStarted}
      onClose={onClose}
    >
      <p className="muted">
        {from !== undefined && `From the point of ${formatTime(from, true)}. `}Retention and
        compaction of the new topic are paused for a day.
      </p>
      <Field label="Topic">
        <input
          required
          autoComplete="off"
          spellCheck={false}
          value={topic}
          onChange={(event) => setTopic(event.target.value)}
        />
      </Field>
      <PointTopicList
        query={query}
        text={body.topic}
        chosen={chosen}
        onChoose={(each) => {
          setTopic(each.name);
          setChosenId(each.id);
        }}
      />
      {!point && (
        <Field label="As of" hint="By default, the newest point that has the topic.">
          <TimeInput value={time} onChange={(event) => setTime(event.target.value)} />
        </Field>
      )}
      <Field
        label="Restore as"
        hint="An existing topic is never overwritten."
        error={isTaken ? `The topic ${target} exists. Enter another name.` : null}
      >
        <input
          placeholder={topic}
          autoComplete="off"
          spellCheck={false}
          value={name}
          onChange={(event) => setName(event.target.value)}
        />
      </Field>
      <Checkbox
        label="Leave out records whose objects are lost"
        value={allowGaps}
        onChange={setAllowGaps}
      />
    </FormDialog>
  );
}
