// Highlights a .proto file.
import type { Token } from './token';

const PROTOBUF_TOKEN =
  /(\/\/.*|\/\*[^]*?\*\/)|("[^"\n]*")|\b(\d+)\b|\b(syntax|package|import|option|message|enum|oneof|map|repeated|optional|required|reserved|service|rpc|returns|extend)\b/g;

export function formatProtobuf(text: string): Token[] {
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
