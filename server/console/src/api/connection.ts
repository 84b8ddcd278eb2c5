// What requests have learnt about the serving node: whether it responds, and whether the session has ended.
import { useSyncExternalStore } from 'react';

const events = new EventTarget();
let reachable = true;

function listen(name: string, listener: () => void): () => void {
  events.addEventListener(name, listener);
  return () => events.removeEventListener(name, listener);
}

export function setReachable(value: boolean) {
  if (reachable === value) return;
  reachable = value;
  events.dispatchEvent(new Event('reachable'));
}

const subscribe = (listener: () => void) => listen('reachable', listener);

export function useReachable(): boolean {
  return useSyncExternalStore(subscribe, () => reachable);
}

export function notifyUnauthenticated() {
  events.dispatchEvent(new Event('unauthenticated'));
}

export const onUnauthenticated = (listener: () => void) => listen('unauthenticated', listener);
