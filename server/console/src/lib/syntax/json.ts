// JSON is handled as text, because JSON.parse rounds large integers, reorders numeric keys and drops duplicate ones.

import { newline, type Token, type TokenKind } from './token';

const PUNCTUATION = '{}[],:';
const WHITESPACE = ' \t\r\n';

/** The end of the token that starts at `start`. */
function tokenEnd(text: string, start: number): number {
  const first = text.charAt(start);
  if (PUNCTUATION.includes(first)) return start + 1;
  let at = start + 1;
  if (first === '"') {
    while (at < text.length && text[at] !== '"') at += text[at] === '\\' ? 2 : 1;
    return Math.min(at + 1, text.length);
  }
  while (at < text.length && !(PUNCTUATION + WHITESPACE).includes(text.charAt(at))) at++;
  return at;
}

function skipWhitespace(text: string, start: number): number {
  let at = start;
  while (at < text.length && WHITESPACE.includes(text.charAt(at))) at++;
  return at;
}

function valueEnd(text: string, start: number): number {
  let at = start;
  let depth = 0;
  do {
    at = skipWhitespace(text, at);
    if (text[at] === '{' || text[at] === '[') depth++;
    else if (text[at] === '}' || text[at] === ']') depth--;
    at = tokenEnd(text, at);
  } while (depth > 0 && at < text.length);
  return at;
}

/** Like JSON.parse, but the value of each outermost member called `name` is its source text. */
export function parseKeepingSource(text: string, name: string): unknown {
  const quoted = JSON.stringify(name);
  let result = '';
  let copied = 0;
  for (let at = skipWhitespace(text, 0); at < text.length;) {
    const isName = text.startsWith(quoted, at);
    at = skipWhitespace(text, tokenEnd(text, at));
    if (isName && text[at] === ':') {
      const start = skipWhitespace(text, at + 1);
      const end = valueEnd(text, start);
      result += text.slice(copied, start) + JSON.stringify(text.slice(start, end));
      copied = end;
      at = skipWhitespace(text, end);
    }
  }
  return JSON.parse(result + text.slice(copied));
}

function kindOf(token: string, next: string): TokenKind {
  if (token.startsWith('"')) return next === ':' ? 'name' : 'string';
  if (PUNCTUATION.includes(token)) return 'plain';
  return /^[-\d]/.test(token) ? 'number' : 'keyword';
}

/** Indents JSON, or puts it on one line. The text may be cut short. */
export function formatJson(text: string, layout: 'indented' | 'line' = 'indented'): Token[] {
  const tokens: Token[] = [];
  const isIndented = layout === 'indented';
  let depth = 0;
  let previous = '';
  for (let at = skipWhitespace(text, 0); at < text.length;) {
    const token = text.slice(at, tokenEnd(text, at));
    at = skipWhitespace(text, at + token.length);
    const follows = previous === '{' || previous === '[';
    const closes = token === '}' || token === ']';
    if (closes) depth--;
    if (isIndented && (follows !== closes || previous === ',')) tokens.push(newline(depth));
    else if (previous === ':' || previous === ',') tokens.push({ kind: 'plain', text: ' ' });
    tokens.push({ kind: kindOf(token, text.charAt(at)), text: token });
    if (token === '{' || token === '[') depth++;
    previous = token;
  }
  return tokens;
}

/** Why `text` is not JSON, or null if it is. */
export function jsonError(text: string): string | null {
  try {
    JSON.parse(text);
    return null;
  } catch (error) {
    return error instanceof Error ? error.message : 'invalid JSON';
  }
}
