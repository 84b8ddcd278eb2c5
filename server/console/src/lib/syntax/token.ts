export type TokenKind = 'plain' | 'name' | 'string' | 'number' | 'keyword' | 'comment';

/** A piece of highlighted text. */
export interface Token {
  kind: TokenKind;
  text: string;
}

/** Deeper levels are not indented further, which keeps the output linear in the input. */
const DEPTH_MAX = 40;

export function newline(depth: number): Token {
  return { kind: 'plain', text: '\n' + '  '.repeat(Math.max(0, Math.min(depth, DEPTH_MAX))) };
}

export function textOf(tokens: Token[]): string {
  return tokens.map((token) => token.text).join('');
}
