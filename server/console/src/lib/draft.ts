import { useState } from 'react';

/** The fields of a form that edits `applied`. They start again when that changes, as with Back. */
export function useDraft<T extends object>(applied: T) {
  const source = JSON.stringify(applied);
  const [state, setState] = useState({ source, draft: applied });
  if (state.source !== source) setState({ source, draft: applied });
  const edit = (changes: Partial<T>) => setState({ source, draft: { ...state.draft, ...changes } });
  return [state.draft, edit] as const;
}
