// Small displays of one value.
import type { ReactNode } from 'react';

export type Tone = 'neutral' | 'ok' | 'info' | 'warning' | 'danger';

interface BadgeProps {
  tone?: Tone;
  title?: string;
  children: ReactNode;
}

export function Badge({ tone = 'neutral', title, children }: BadgeProps) {
  return (
    <span className={`badge tone-${tone}`} title={title}>
      {children}
    </span>
  );
}

export function Stats({ children }: { children: ReactNode }) {
  return <dl className="stats">{children}</dl>;
}

interface StatProps {
  label: string;
  value: ReactNode;
  hint?: ReactNode;
  tone?: Tone;
}

/** Goes inside `Stats`. */
export function Stat({ label, value, hint, tone }: StatProps) {
  return (
    <div className="stat">
      <dt>{label}</dt>
      <dd className={tone ? `stat-value text-${tone}` : 'stat-value'}>{value}</dd>
      {hint && <dd className="stat-hint">{hint}</dd>}
    </div>
  );
}

/** A bar for a share between 0 and 1. */
export function Meter({ value, label, tone }: { value: number; label: string; tone?: Tone }) {
  const percent = Math.round(Math.min(Math.max(value || 0, 0), 1) * 100);
  return (
    <span className="meter" role="progressbar" aria-label={label} aria-valuenow={percent}>
      <span className={tone && `text-${tone}`} style={{ width: `${percent}%` }} />
    </span>
  );
}
