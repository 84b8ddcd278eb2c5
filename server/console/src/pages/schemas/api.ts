// The parts of the Schema Registry API that the pages use.
import { useQuery } from '@tanstack/react-query';
import { ApiError, path, registry, type Params } from '../../api/client';
import { formatJson } from '../../lib/syntax/json';
import { formatProtobuf } from '../../lib/syntax/protobuf';
import type { Token } from '../../lib/syntax/token';
import { formatXml } from '../../lib/syntax/xml';

export const TYPES = { AVRO: 'Avro', JSON: 'JSON Schema', PROTOBUF: 'Protobuf', XML: 'XML Schema' };
export type SchemaType = keyof typeof TYPES;

export interface Reference {
  name: string;
  subject: string;
  version: number;
}

export interface Schema {
  /** Avro if absent. */
  schemaType?: SchemaType;
  schema: string;
  references?: Reference[];
  metadata?: unknown;
  ruleSet?: unknown;
}

export interface Version extends Schema {
  subject: string;
  version: number;
  id: number;
}

const SUBJECT_NOT_FOUND = '40401';

/** A handler for `catch` that ignores these error codes of the registry. */
export const unless =
  (...codes: string[]) =>
  (error: unknown): undefined => {
    if (!(error instanceof ApiError && codes.includes(error.code))) throw error;
  };

export function useRegistry<T>(url: string, params?: Params) {
  return useQuery<T>({
    queryKey: ['registry', url, params],
    queryFn: ({ signal }) => registry.get<T>(url, params, signal),
  });
}

/** Also finds a soft-deleted version, unless `deleted` is false. */
export const useVersion = (subject: string, version: number | string, deleted = true) =>
  useRegistry<Version>(path`/subjects/${subject}/versions/${version}`, { deleted });

export interface Listed<T> {
  value: T;
  isDeleted: boolean;
}

/** The subjects, or the versions of one, including those that are soft-deleted. */
export function useListing<T>(url: string) {
  return useQuery<Listed<T>[]>({
    queryKey: ['registry', url, 'listing'],
    queryFn: async ({ signal }) => {
      const [all, live] = await Promise.all([
        registry.get<T[]>(url, { deleted: true }, signal),
        registry.get<T[]>(url, {}, signal).catch(unless(SUBJECT_NOT_FOUND)),
      ]);
      const isLive = new Set(live);
      return all.map((value) => ({ value, isDeleted: !isLive.has(value) }));
    },
  });
}

/** JSON and XML get one layout, so that a diff shows no changes of whitespace. */
export function formatSchema({ schemaType, schema }: Schema): Token[] {
  if (schemaType === 'PROTOBUF') return formatProtobuf(schema.replaceAll('\r\n', '\n'));
  return schemaType === 'XML' ? formatXml(schema.replaceAll('\r\n', '\n')) : formatJson(schema);
}
