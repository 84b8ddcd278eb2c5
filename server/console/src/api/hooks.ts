// Cached reads and writes, on top of TanStack Query.
import { QueryClient, useMutation, useQuery, type UseQueryResult } from '@tanstack/react-query';
import { useState } from 'react';
import { toast } from '../components/Toasts';
import { api, ApiError, type Params } from './client';
import type { Page } from './types';

export const REFRESH_MS = 5000;
export const PAGE_SIZE = 50;

export const queryClient = new QueryClient({
  defaultOptions: {
    // A node on localhost is reachable while the browser is offline.
    queries: {
      networkMode: 'always',
      retry: (failures, error) => failures < 2 && error instanceof ApiError && error.status === 503,
      retryDelay: 500,
      gcTime: 60_000,
    },
    mutations: { networkMode: 'always', gcTime: 0 },
  },
});

interface ReadOptions {
  /** Milliseconds between refreshes while the tab is visible, or false. */
  refresh?: number | false;
  enabled?: boolean;
}

/** GET /api/v1`url`. While only `params` change, the previous data stays on screen. */
export function useApi<T>(url: string, params: Params = {}, options: ReadOptions = {}) {
  const { refresh = REFRESH_MS, enabled = true } = options;
  return useQuery<T>({
    queryKey: [url, params],
    queryFn: ({ signal }) => api.get<T>(url, params, signal),
    placeholderData: (data, query) => (query?.queryKey[0] === url ? data : undefined),
    // Polling a forbidden resource would fill the audit log.
    refetchInterval: ({ state: { error } }) =>
      error instanceof ApiError && error.status === 403 ? false : refresh,
    enabled,
  });
}

export interface Paged<T> {
  query: UseQueryResult<Page<T>>;
  /** Index of the page's first item in the whole list. */
  start: number;
  previous?: () => void;
  next?: () => void;
}

/** One page of a list. A change of `url` or `params` returns to the first page. */
export function usePaged<T>(url: string, params: Params = {}, options?: ReadOptions): Paged<T> {
  const list = JSON.stringify([url, params]);
  const [position, setPosition] = useState({ list, cursors: [] as string[] });
  if (position.list !== list) setPosition({ list, cursors: [] });
  const cursors = position.list === list ? position.cursors : [];
  const paging = { limit: PAGE_SIZE, cursor: cursors.at(-1) };
  const query = useApi<Page<T>>(url, { ...params, ...paging }, options);
  const next = query.data?.next_cursor;
  const move = (to: string[]) => () => {
    if (!query.isPlaceholderData) setPosition({ list, cursors: to });
  };
  return {
    query,
    start: cursors.length * PAGE_SIZE,
    previous: cursors.length > 0 ? move(cursors.slice(0, -1)) : undefined,
    next: next ? move([...cursors, next]) : undefined,
  };
}

interface ActionOptions<T> {
  /** Text of the toast. */
  success?: string;
  onSuccess?: (result: T) => void;
}

/** A write. Once it has succeeded, everything on screen is read again. */
export function useAction<T, V = void>(run: (input: V) => Promise<T>, options?: ActionOptions<T>) {
  return useMutation<T, Error, V>({
    mutationFn: run,
    onSuccess: (result) => {
      if (options?.success) toast(options.success);
      options?.onSuccess?.(result);
      void queryClient.invalidateQueries();
    },
  });
}
