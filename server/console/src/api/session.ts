// Who is signed in, and what this node allows.
import { createContext, use } from 'react';
import type { Session } from './types';

export const SessionContext = createContext<Session | null>(null);

/** Pages hide their write controls if `read_only` is set. */
export function useSession(): Session {
  const session = use(SessionContext);
  if (!session) throw new Error('useSession needs a SessionGate above it');
  return session;
}

/** The cluster's name, or else its id. */
export function useClusterName(): string {
  const { cluster_name, cluster_id } = useSession();
  return cluster_name ?? cluster_id ?? window.location.host;
}
