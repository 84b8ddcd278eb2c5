// The JSON of /api/v1. `scripts/console build` generates schema.d.ts from docs/openapi.json.
export type * from './schema';

/** OpenAPI has no generics, so the document repeats this shape for each list. */
export interface Page<T> {
  items: T[];
  total: number;
  next_cursor: string | null;
  warnings: string[];
}
