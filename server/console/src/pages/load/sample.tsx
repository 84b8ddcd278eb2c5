// A sample of the load. It is taken when its page opens, and again only on request.
import type { UseQueryResult } from '@tanstack/react-query';
import type { Params } from '../../api/client';
import { useApi } from '../../api/hooks';
import { Button, Segmented, Visible } from '../../components';
import { formatBytes, NONE } from '../../lib/format';
import { useUrlState } from '../../lib/url';

const SECONDS = ['2', '10', '20'];
const LIMIT = 50;

function useSeconds() {
  const [seconds, setSeconds] = useUrlState('seconds', '2');
  return [SECONDS.includes(seconds) ? seconds : '2', setSeconds] as const;
}

export function useSample<T>(url: string, params: Params = {}) {
  const window = { duration_ms: Number(useSeconds()[0]) * 1000, limit: LIMIT };
  return useApi<T>(url, { ...params, ...window }, { refresh: false });
}

export function SampleControls({ queries }: { queries: UseQueryResult[] }) {
  const [seconds, setSeconds] = useSeconds();
  return (
    <>
      <Segmented
        label="Duration of the sample"
        options={SECONDS.map((value) => ({ value, label: `${value} s` }))}
        value={seconds}
        onChange={setSeconds}
      />
      <Button
        icon="refresh"
        busy={queries.some((query) => query.isFetching)}
        onClick={() => queries.forEach((query) => void query.refetch())}
      >
        Sample again
      </Button>
    </>
  );
}

export const formatRate = (bytes: number | undefined) => `${formatBytes(bytes ?? 0)}/s`;

/** A name that a client chose. */
export const named = (text: string | null) => (text ? <Visible text={text} /> : NONE);
