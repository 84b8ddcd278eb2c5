// The console's URLs, and page state that is kept in them.
import { useLocation, useNavigate, useSearchParams } from 'react-router';
import { path, withParams, type Params } from '../api/client';
import { pathPrefix } from '../api/prefix';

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
  groupConfigs: (id: string) => path`/ui/groups/${id}/configs`,
  load: '/ui/load',
  partitionLoad: (topic: string, partition: number) => path`/ui/load/${topic}/${partition}`,
  schemas: '/ui/schemas',
  subject: (name: string) => path`/ui/schemas/${name}`,
  transactions: '/ui/transactions',
  clusterLinks: '/ui/links',
  reassignments: '/ui/reassignments',
  backups: '/ui/backups',
  quotas: '/ui/quotas',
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
    const pathname = window.location.pathname.slice(pathPrefix().length);
    void navigate(withParams(pathname, { ...current, ...changes }), {
      replace: !push,
    });
  };
  return [params, update] as const;
}

/** One query parameter, which is left out while it equals `fallback`. A change returns to page 1. */
export function useUrlState(name: string, fallback = '') {
  const [params, update] = useUrlParams();
  const set = (value: string) => update({ [name]: value === fallback ? null : value, page: null });
  return [params.get(name) ?? fallback, set] as const;
}

export interface ListPosition {
  /** Empty for the list's own order. */
  sort: string;
  order: 'asc' | 'desc';
  /** Counts from 1. */
  page: number;
}

export interface ListView extends ListPosition {
  change: (changes: Partial<ListPosition>) => void;
}

/** `?sort`, `?order` and `?page`. A page's further lists put a `prefix` before these names. */
export function useListView(prefix = ''): ListView {
  const [params, update] = useUrlParams();
  const page = params.get(`${prefix}page`) ?? '';
  return {
    sort: params.get(`${prefix}sort`) ?? '',
    order: params.get(`${prefix}order`) === 'desc' ? 'desc' : 'asc',
    page: /^[1-9]\d{0,5}$/.test(page) ? Number(page) : 1,
    change: (changes) => {
      const entries = Object.entries(changes);
      update(
        Object.fromEntries(entries.map(([name, to]) => [prefix + name, to === 1 ? null : to])),
      );
    },
  };
}
