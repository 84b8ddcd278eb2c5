// The age of the newest restore point. The health card above it has the last error and the remedy.
import { currentData, useApi } from '../../api/hooks';
import type { Backup } from '../../api/types';
import { Stat } from '../../components';
import { formatDuration, NONE, plural } from '../../lib/format';

function problem(backup: Backup): string | undefined {
  if (backup.damaged_objects > 0) return plural(backup.damaged_objects, 'damaged object');
  if (backup.fenced) return 'Another cluster writes to the store';
  if (backup.disagreement) return 'The settings differ';
  if (backup.overdue) return 'Overdue';
  if (backup.unverified) return 'Not verified';
  return backup.last_error === null ? undefined : 'The last attempt failed';
}

export function BackupStat() {
  const backup = currentData(useApi<Backup>('/cluster/backup'));
  if (!backup?.store) return <Stat label="Backup" value={backup ? 'Off' : NONE} />;
  const hint = problem(backup);
  return (
    <Stat
      label="Backup"
      value={backup.age_ms === null ? 'None yet' : `${formatDuration(backup.age_ms)} ago`}
      tone={hint ? 'warning' : undefined}
      hint={hint}
    />
  );
}
