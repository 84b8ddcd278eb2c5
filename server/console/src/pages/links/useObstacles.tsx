// The obstacles for which a request was refused, each with a checkbox if it can be waived.
import { useState } from 'react';
import { ApiError } from '../../api/client';
import type { LinkFinding } from '../../api/types';
import { Alert, Checkbox, Prose } from '../../components';
import { plural, sentence } from '../../lib/format';
import { escapeHidden } from '../../lib/hidden';
import { describeFinding } from './NotProtected';

export function useObstacles() {
  const [obstacles, setObstacles] = useState<LinkFinding[]>([]);
  const [waive, setWaive] = useState<string[]>([]);
  const isWaived = ({ waiver }: LinkFinding) => waiver !== null && waive.includes(waiver);
  const toggle = (waiver: string, isOn: boolean) =>
    setWaive(isOn ? [...waive, waiver] : waive.filter((it) => it !== waiver));
  const attempt = <T,>(request: (waive: string[]) => Promise<T>) =>
    request(waive).catch((error: unknown) => {
      if (!(error instanceof ApiError) || error.obstacles.length === 0) throw error;
      // A refusal omits the waived ones, which stay so that they can be unchecked.
      setObstacles((known) => [...known.filter(isWaived), ...error.obstacles]);
      const count = plural(error.obstacles.length, 'obstacle');
      throw new ApiError(error.status, error.code, `refused because of ${count}`);
    });
  const list = obstacles.map((it, index) => (
    <Alert key={index} tone="warning">
      <Prose text={sentence(describeFinding(it))} />
      {it.waiver !== null && (
        <Checkbox
          label={`Waive ${escapeHidden(it.waiver)}`}
          value={isWaived(it)}
          onChange={(isOn) => toggle(it.waiver ?? '', isOn)}
        />
      )}
    </Alert>
  ));
  return { attempt, list, waive };
}
