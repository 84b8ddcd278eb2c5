// Short confirmations in a corner. Errors of a form belong in that form.
import { useSyncExternalStore } from 'react';
import { Icon } from './Icon';
import { Visible } from './Visible';

const VISIBLE_MS = 4000;
const COUNT_MAX = 3;

interface Toast {
  id: number;
  text: string;
  kind: 'ok' | 'error';
}

const listeners = new Set<() => void>();
let toasts: Toast[] = [];
let lastId = 0;

function publish(next: Toast[]) {
  toasts = next;
  for (const listener of listeners) listener();
}

function subscribe(listener: () => void) {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

export function toast(text: string, kind: Toast['kind'] = 'ok') {
  const id = ++lastId;
  publish([...toasts, { id, text, kind }].slice(-COUNT_MAX));
  setTimeout(() => publish(toasts.filter((each) => each.id !== id)), VISIBLE_MS);
}

export function Toasts() {
  const shown = useSyncExternalStore(subscribe, () => toasts);
  return (
    <div className="toasts" aria-live="polite">
      {shown.map(({ id, text, kind }) => (
        <div key={id} className={`toast ${kind}`}>
          <Icon name={kind} />
          <span>
            <Visible text={text} />
          </span>
        </div>
      ))}
    </div>
  );
}
