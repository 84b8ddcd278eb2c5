// The compatibility level of a subject or of the whole registry.
import { useState } from 'react';
import { path, registry } from '../../api/client';
import { onSubject } from '../../api/permissions';
import { useSession } from '../../api/session';
import { Badge, Field, FormDialog, GuardedButton } from '../../components';
import { unless, useRegistry } from './api';

const LEVELS: Record<string, string> = {
  BACKWARD: 'A new schema must read data written with the latest version.',
  BACKWARD_TRANSITIVE: 'A new schema must read data written with any version.',
  FORWARD: 'The latest version must read data written with a new schema.',
  FORWARD_TRANSITIVE: 'Every version must read data written with a new schema.',
  FULL: 'A new schema and the latest version must read the data of each other.',
  FULL_TRANSITIVE: 'A new schema and every version must read the data of each other.',
  NONE: 'Any change is accepted.',
};

const NO_OWN_CONFIG = ['40401', '40408'];

interface Config {
  compatibilityLevel?: string;
}

interface DialogProps {
  url: string;
  level: string;
  canInherit: boolean;
  onClose: () => void;
}

function LevelDialog({ url, level, canInherit, onClose }: DialogProps) {
  const [chosen, setChosen] = useState(level);
  const inherit = () => registry.delete(url).catch(unless(...NO_OWN_CONFIG));
  return (
    <FormDialog
      title="Compatibility level"
      submit="Save"
      success="Compatibility level saved"
      action={() => (chosen ? registry.put(url, { compatibility: chosen }) : inherit())}
      onClose={onClose}
    >
      <Field label="Level" hint={LEVELS[chosen] ?? 'Removes the config of this subject.'}>
        <select value={chosen} onChange={(event) => setChosen(event.target.value)}>
          {Object.keys(LEVELS).map((each) => (
            <option key={each}>{each}</option>
          ))}
          {canInherit && <option value="">Use the global level</option>}
        </select>
      </Field>
    </FormDialog>
  );
}

/** Shows nothing to a user who may not read the level. */
export function Compatibility({ subject }: { subject?: string }) {
  const url = subject === undefined ? '/config' : path`/config/${subject}`;
  const level = useRegistry<Config>(url, { defaultToGlobal: true }).data?.compatibilityLevel;
  const [isEditing, setEditing] = useState(false);
  const { read_only } = useSession();
  if (!level) return null;
  return (
    <div className="row schema-level">
      <span className="muted">
        {subject === undefined ? 'Global compatibility' : 'Compatibility'}
      </span>
      <Badge title={LEVELS[level]}>{level}</Badge>
      {!read_only && (
        <GuardedButton
          needs={onSubject('alter_configs', subject)}
          variant="ghost"
          small
          icon="edit"
          aria-label="Change the compatibility level"
          onClick={() => setEditing(true)}
        />
      )}
      {isEditing && (
        <LevelDialog
          url={url}
          level={level}
          canInherit={subject !== undefined}
          onClose={() => setEditing(false)}
        />
      )}
    </div>
  );
}
