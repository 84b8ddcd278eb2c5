// Cached reads and writes, on top of TanStack Query.
import { QueryClient, useMutation, useQuery, type UseQueryResult } from '@tanstack/react-query';
import { useEffect, useRef, useState } from 'react';
import { toast } from '../components/Toasts';
import { useListView, type ListView } from '../lib/url';
import { api, ApiError, type Params } from './client';
import type { Page } from './types';

export const REFRESH_MS = 5000;
export const PAGE_SIZE = 50;
const TYPING_PAUSE_MS = 200;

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
}

/** GET /api/v1`url`. While only `params` change, the previous data stays on screen. */
export function useApi<T>(url: string, params: Params = {}, options: ReadOptions = {}) {
  const { refresh = REFRESH_MS } = options;
  return useQuery<T>({
    queryKey: [url, params],
    queryFn: ({ signal }) => api.get<T>(url, params, signal),
    placeholderData: (data, query) => (query?.queryKey[0] === url ? data : undefined),
    refetchOnWindowFocus: refresh !== false,
    // Polling a forbidden resource would fill the audit log.
    refetchInterval: ({ state: { error } }) =>
      error instanceof ApiError && error.status === 403 ? false : refresh,
  });
}

/** A query's last data, unless the resource has since been deleted or forbidden. */
export function currentData<T>({ data, error }: UseQueryResult<T>): T | undefined {
  return error instanceof ApiError && [403, 404].includes(error.status) ? undefined : data;
}

export interface Paged<T> {
  query: UseQueryResult<Page<T>>;
  view: ListView;
}

interface PagedOptions extends ReadOptions {
  /** The list's `sort` values. The first is the default. */
  sorts?: string[];
  /** As in `useListView`. */
  prefix?: string;
}

/** The page of a list that the URL names. */
export function usePaged<T>(url: string, params: Params, options: PagedOptions = {}): Paged<T> {
  const view = useListView(options.prefix);
  const sort = options.sorts?.find((each) => each === view.sort) ?? options.sorts?.[0];
  const query = useApi<Page<T>>(
    url,
    {
      ...params,
      ...(sort && { sort, order: view.order }),
      limit: PAGE_SIZE,
      cursor: (view.page - 1) * PAGE_SIZE || null,
    },
    options,
  );
  return { query, view: { ...view, sort: sort ?? '' } };
}

interface ActionOptions<T> {
  /** Text of the toast. */
  success?: string;
  onSuccess?: (result: T) => void;
  onError?: (error: Error) => void;
}

/** A write, which is not sent again before its response. After a success, the page is read again. */
export function useAction<T, V = void>(run: (input: V) => Promise<T>, options?: ActionOptions<T>) {
  // `isPending` changes only at the next render.
  const isRunning = useRef(false);
  const mutation = useMutation<T, Error, V>({
    mutationFn: run,
    onSuccess: (result) => {
      if (options?.success) toast(options.success);
      options?.onSuccess?.(result);
      void queryClient.invalidateQueries();
    },
    onError: (error) => {
      options?.onError?.(error);
      // The page shows something that has changed.
      if (error instanceof ApiError && error.status === 409) void queryClient.invalidateQueries();
    },
    onSettled: () => {
      isRunning.current = false;
    },
  });
  const mutate = (input: V) => {
    if (isRunning.current) return;
    isRunning.current = true;
    mutation.mutate(input);
  };
  return { ...mutation, mutate };
}

/**
 * What a write would do with `inputs`, which are null while the form is incomplete. It is read after
 * a pause in typing and is not refreshed, so it does not change just before it is confirmed.
 */
export function usePreview<T>(inputs: unknown[] | null, read: () => Promise<T>) {
  const key = JSON.stringify(inputs);
  const [settled, setSettled] = useState(key);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(key), TYPING_PAUSE_MS);
    return () => clearTimeout(timer);
  }, [key]);
  const query = useQuery({
    queryKey: ['preview', key],
    queryFn: read,
    enabled: inputs !== null && settled === key,
    staleTime: 'static',
    gcTime: 0,
  });
  /** Undefined unless it is current. */
  const shown = query.isSuccess && !query.isFetching ? query.data : undefined;
  /** Runs a write that is based on the preview. If that fails, the preview may be outdated. */
  const confirm = <R>(write: Promise<R>) =>
    write.catch((error: unknown) => {
      void query.refetch();
      throw error;
    });
  return { query, shown, confirm };
}
