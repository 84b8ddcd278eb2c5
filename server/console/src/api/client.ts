// Requests to the node that served the page. Every failure becomes an ApiError.
import { setReachable, notifyUnauthenticated } from './connection';
import { pathPrefix } from './prefix';
import type { ErrorBody, LinkFinding } from './types';

export class ApiError extends Error {
  /** `status` is 0 if no response arrived. For the registry, `code` is Confluent's error code. */
  constructor(
    readonly status: number,
    readonly code: string,
    message: string,
    /** Describes the records that a refused change would lose. */
    readonly losses: string[] = [],
    /** Why the creation or the promotion of a link is refused. */
    readonly obstacles: LinkFinding[] = [],
  ) {
    super(message);
  }
}

export type Params = Record<string, string | number | boolean | null | undefined>;

export interface Options {
  params?: Params;
  body?: unknown;
  signal?: AbortSignal;
  headers?: Record<string, string>;
}

/** A path with each interpolated value percent-encoded: path`/groups/${id}`. */
export function path(parts: TemplateStringsArray, ...values: (string | number)[]): string {
  return String.raw({ raw: parts }, ...values.map(encodeURIComponent));
}

/** Appends the parameters that are not null or undefined. */
export function withParams(url: string, params: Params = {}): string {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(params)) {
    if (value != null) query.set(name, String(value));
  }
  const text = query.toString();
  return text ? `${url}?${text}` : url;
}

/** Reads the error format of /api/v1 or of the registry; a proxy may send anything else. */
export function parseError(status: number, text: string): ApiError {
  let body: unknown;
  try {
    body = JSON.parse(text);
  } catch {
    body = null;
  }
  const { error, error_code, message } = (body ?? {}) as Record<string, unknown>;
  if (typeof error === 'object' && error && 'code' in error && 'message' in error) {
    const { error: detail, losses, obstacles } = body as ErrorBody;
    const descriptions = losses?.map((loss) => loss.description);
    return new ApiError(status, detail.code, detail.message, descriptions, obstacles);
  }
  if (typeof error_code === 'number' && typeof message === 'string') {
    return new ApiError(status, String(error_code), message);
  }
  const reason = typeof error === 'string' ? error : `the server responded with status ${status}`;
  return new ApiError(status, 'unknown', reason);
}

function unreachable(method: string, signal: AbortSignal | undefined, cause: unknown): unknown {
  if (signal?.aborted) return cause;
  setReachable(false);
  const outcome = method === 'GET' ? '' : '; the request may or may not have been applied';
  return new ApiError(0, 'unreachable', `the node did not respond${outcome}`);
}

/** Sends a request to a path of the node and returns a successful response with its body unread. */
export async function send(method: string, url: string, options: Options = {}): Promise<Response> {
  const hasBody = options.body !== undefined;
  const [pathname = ''] = url.split('?');
  const response = await fetch(withParams(pathPrefix() + url, options.params), {
    method,
    signal: options.signal,
    body: hasBody ? JSON.stringify(options.body) : undefined,
    headers: {
      // Without this header a 401 would open the browser's password prompt.
      'X-Jangbu-Console': '1',
      // nginx decodes the slashes in a name when it strips a prefix.
      ...(pathname.includes('%2F') ? { 'X-Jangbu-Path': pathname } : {}),
      ...(hasBody ? { 'Content-Type': 'application/json' } : {}),
      ...options.headers,
    },
  }).catch((cause: unknown) => {
    throw unreachable(method, options.signal, cause);
  });
  if (response.ok) return response;
  if (response.status === 401 && url !== '/api/v1/session') notifyUnauthenticated();
  throw parseError(response.status, await response.text().catch(() => ''));
}

async function json<T>(method: string, url: string, options: Options): Promise<T> {
  const response = await send(method, url, options);
  const text = await response.text().catch((cause: unknown) => {
    throw unreachable(method, options.signal, cause);
  });
  return (text ? JSON.parse(text) : undefined) as T;
}

function client(base: string) {
  return {
    get: <T>(url: string, params?: Params, signal?: AbortSignal) =>
      json<T>('GET', base + url, { params, signal }),
    post: <T>(url: string, body?: unknown, params?: Params) =>
      json<T>('POST', base + url, { body, params }),
    put: <T>(url: string, body: unknown, params?: Params) =>
      json<T>('PUT', base + url, { body, params }),
    patch: <T>(url: string, body: unknown) => json<T>('PATCH', base + url, { body }),
    delete: (url: string, params?: Params) => json<unknown>('DELETE', base + url, { params }),
  };
}

export const api = client('/api/v1');
export const registry = client('/registry');
