// The parts of the Schema Registry API that the pages use.
import { useQuery } from '@tanstack/react-query';
import { path, registry, type Params } from '../../api/client';
import { formatJson } from '../records/format/json';
import type { Token } from '../records/format/token';
import { formatXml } from '../records/format/xml';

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

export function useRegistry<T>(url: string, params?: Params) {
  return useQuery<T>({
    queryKey: ['registry', url, params],
    queryFn: ({ signal }) => registry.get<T>(url, params, signal),
  });
}

export const useVersion = (subject: string, version: number | string) =>
  useRegistry<Version>(path`/subjects/${subject}/versions/${version}`);

const PROTOBUF_TOKEN =
  /(\/\/.*|\/\*[^]*?\*\/)|("[^"\n]*")|\b(\d+)\b|\b(syntax|package|import|option|message|enum|oneof|map|repeated|optional|required|reserved|service|rpc|returns|extend)\b/g;

function formatProtobuf(text: string): Token[] {
  const tokens: Token[] = [];
  let at = 0;
  for (const { 0: match, 1: comment, 2: string, 3: number, index } of text.matchAll(
    PROTOBUF_TOKEN,
  )) {
    const kind = comment ? 'comment' : string ? 'string' : number ? 'number' : 'keyword';
    tokens.push({ kind: 'plain', text: text.slice(at, index) }, { kind, text: match });
    at = index + match.length;
  }
  return [...tokens, { kind: 'plain', text: text.slice(at) }];
}

/** JSON and XML get one layout, so that a diff shows no changes of whitespace. */
export function formatSchema({ schemaType, schema }: Schema): Token[] {
  if (schemaType === 'PROTOBUF') return formatProtobuf(schema.replaceAll('\r\n', '\n'));
  return schemaType === 'XML' ? formatXml(schema.replaceAll('\r\n', '\n')) : formatJson(schema);
}
