// What a panel shows while it has no data: loading, empty or failed.
import type { UseQueryResult } from '@tanstack/react-query';
import { useState, type ReactNode } from 'react';
import { ApiError } from '../api/client';
import { currentData } from '../api/hooks';
import { formatClock, sentence } from '../lib/format';
import { Button } from './Button';
import { Icon, type IconName } from './Icon';
import type { Tone } from './Values';
import { Prose } from './Visible';

const statusOf = (error: unknown) => (error instanceof ApiError ? error.status : undefined);

function Message({ error }: { error: unknown }) {
  return (
    <Prose text={sentence(error instanceof Error ? error.message : String(error))} multiline />
  );
}

export function Loading({ label = 'Loading' }: { label?: string }) {
  return (
    <div className="state loading" role="status">
      <span className="spinner" />
      <span className="muted">{label}…</span>
    </div>
  );
}

interface EmptyProps {
  title: string;
  icon?: IconName;
  action?: ReactNode;
  children?: ReactNode;
}

export function Empty({ title, icon = 'inbox', action, children }: EmptyProps) {
  return (
    <div className="state">
      <span className="state-icon">
        <Icon name={icon} size={20} />
      </span>
      <p className="state-title">{title}</p>
      {children && <div className="muted">{children}</div>}
      {action}
    </div>
  );
}

function describe(status: number | undefined): [string, IconName] {
  if (status === 400) return ['Invalid input', 'error'];
  if (status === 403) return ['Not authorized', 'lock'];
  if (status === 404) return ['Not found', 'search'];
  if (status === 0 || status === 503) return ['Unavailable', 'warning'];
  return ['The request failed', 'error'];
}

export function ErrorState({ error, onRetry }: { error: unknown; onRetry?: () => void }) {
  const [title, icon] = describe(statusOf(error));
  const retry = onRetry && statusOf(error) !== 400 && (
    <Button icon="refresh" onClick={onRetry}>
      Retry
    </Button>
  );
  return (
    <div role="alert">
      <Empty title={title} icon={icon} action={retry}>
        <Message error={error} />
      </Empty>
    </div>
  );
}

const ICONS = {
  neutral: 'info',
  info: 'info',
  ok: 'ok',
  warning: 'warning',
  danger: 'error',
} as const;

export function Alert({ tone = 'info', children }: { tone?: Tone; children: ReactNode }) {
  return (
    <div className={`alert tone-${tone}`} role={tone === 'danger' ? 'alert' : 'status'}>
      <Icon name={ICONS[tone]} />
      <div>{children}</div>
    </div>
  );
}

/** An alert for each of the node's messages. */
export function Notices({ tone, texts }: { tone: Tone; texts: (string | null)[] }) {
  return [...new Set(texts)].map(
    (text) =>
      text && (
        <Alert key={text} tone={tone}>
          <Prose text={sentence(text)} />
        </Alert>
      ),
  );
}

/** The error of a form; nothing if there is none. */
export function InlineError({ error }: { error: unknown }) {
  return error ? (
    <Alert tone="danger">
      <Message error={error} />
    </Alert>
  ) : null;
}

/** The `warnings` of a partial response. */
export function Warnings({ warnings }: { warnings: string[] | undefined }) {
  if (!warnings?.length) return null;
  return (
    <Alert tone="warning">
      Incomplete: <Prose text={[...new Set(warnings)].join('; ')} />
    </Alert>
  );
}

interface LoadedProps<T> {
  query: UseQueryResult<T>;
  children: (data: T) => ReactNode;
}

/** Renders a query's data. After a transient failure the last data stays, marked as old. */
export function Loaded<T>({ query, children }: LoadedProps<T>) {
  const data = currentData(query);
  // A query without data forgets its error during each refresh, which would flicker.
  const [lastError, setLastError] = useState(query.error);
  if (query.error && query.error !== lastError) setLastError(query.error);
  const error = query.isPending && query.errorUpdateCount > 0 ? lastError : query.error;
  if (error && data === undefined) {
    return <ErrorState error={error} onRetry={() => void query.refetch()} />;
  }
  if (data === undefined) return <Loading />;
  return (
    <>
      {/* An unreachable node has its own banner. */}
      {error && statusOf(error) !== 0 && (
        <Alert tone="warning">
          Showing data from {formatClock(query.dataUpdatedAt)}. <Message error={error} />
        </Alert>
      )}
      {children(data)}
    </>
  );
}
