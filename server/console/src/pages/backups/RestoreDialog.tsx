import { useState } from 'react';
import { api } from '../../api/client';
import type { NewRestore, RestorePoint, StartedRestore } from '../../api/types';
import { Checkbox, Field, FormDialog } from '../../components';
import { formatTime } from '../../lib/format';
import { fromLocalInput } from '../../lib/time';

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
  const body: NewRestore = {
    topic: topic.trim(),
    new_name: name.trim() || null,
    time_ms: point?.time_ms ?? fromLocalInput(time),
    allow_gaps: allowGaps,
  };
  return (
    <FormDialog
      title="Restore topic"
      submit="Restore"
      action={() => api.post<StartedRestore>('/cluster/backup/restores', body)}
      onSuccess={onStarted}
      onClose={onClose}
    >
      <p className="muted">
        {point && `From the point of ${formatTime(point.time_ms)}. `}Retention and compaction of the
        new topic are paused for a day.
      </p>
      <Field label="Topic" hint="Its name in the backup. It may have been deleted since.">
        <input
          required
          autoComplete="off"
          spellCheck={false}
          value={topic}
          onChange={(event) => setTopic(event.target.value)}
        />
      </Field>
      <Field label="Restore as" hint="An existing topic is never overwritten.">
        <input
          placeholder={topic}
          autoComplete="off"
          spellCheck={false}
          value={name}
          onChange={(event) => setName(event.target.value)}
        />
      </Field>
      {!point && (
        <Field label="As of" hint="By default, the newest point that has the topic.">
          <input
            type="datetime-local"
            step={1}
            value={time}
            onChange={(event) => setTime(event.target.value)}
          />
        </Field>
      )}
      <Checkbox
        label="Leave out records whose objects are lost"
        value={allowGaps}
        onChange={setAllowGaps}
      />
    </FormDialog>
  );
}
