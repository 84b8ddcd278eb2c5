// The console's URLs, and page state that is kept in them.
import { useLocation, useNavigate, useSearchParams } from 'react-router';
import { path, withParams, type Params } from '../api/client';

type TopicTab = 'records' | 'partitions' | 'consumers' | 'configs';

export const links = {
  overview: '/ui',
  brokers: '/ui/brokers',
  broker: (id: number) => path`/ui/brokers/${id}`,
  topics: '/ui/topics',
  topic: (name: string, tab: TopicTab = 'records', params?: Params) =>
    withParams(path`/ui/topics/${name}/${tab}`, params),
  groups: '/ui/groups',
  group: (id: string) => path`/ui/groups/${id}`,
  schemas: '/ui/schemas',
  subject: (name: string) => path`/ui/schemas/${name}`,
  transactions: '/ui/transactions',
  users: '/ui/users',
  acls: '/ui/acls',
  login: '/ui/login',
};

/** NAME in /ui/SECTION/NAME. The router's `useParams` would turn a literal `%2F` into a slash. */
export function useName(): string {
  const segment = useLocation().pathname.split('/')[3] ?? '';
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

/** The query string and a function that changes some of it; null removes a parameter. */
export function useUrlParams() {
  const [params] = useSearchParams();
  const navigate = useNavigate();
  const update = (changes: Params, { push = false } = {}) => {
    // The window's location already has earlier changes of the same event.
    const current = Object.fromEntries(new URLSearchParams(window.location.search));
    void navigate(withParams(window.location.pathname, { ...current, ...changes }), {
      replace: !push,
    });
  };
  return [params, update] as const;
}

/** One query parameter, which is left out while it equals `fallback`. */
export function useUrlState(name: string, fallback = '') {
  const [params, update] = useUrlParams();
  const set = (value: string) => update({ [name]: value === fallback ? null : value });
  return [params.get(name) ?? fallback, set] as const;
}

export interface Sorting {
  sort: string;
  order: 'asc' | 'desc';
  set: (sort: string, order: 'asc' | 'desc') => void;
}

/** `?sort` and `?order`. The first of `keys` is the default. */
export function useSorting(keys: readonly [string, ...string[]]): Sorting {
  const [params, update] = useUrlParams();
  return {
    sort: keys.find((key) => key === params.get('sort')) ?? keys[0],
    order: params.get('order') === 'desc' ? 'desc' : 'asc',
    set: (sort, order) => update({ sort, order }),
  };
}
