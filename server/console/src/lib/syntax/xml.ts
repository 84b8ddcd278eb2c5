// Indents and highlights XML as text. It never reaches a DOM parser, and need not be well-formed.

import { newline, type Token } from './token';

type PieceKind = 'open' | 'close' | 'empty' | 'text' | 'other';

interface Piece {
  kind: PieceKind;
  text: string;
}

const DELIMITED: [start: string, end: string, kind: PieceKind][] = [
  ['<!--', '-->', 'other'],
  ['<![CDATA[', ']]>', 'text'],
  ['<?', '?>', 'other'],
  ['<!', '>', 'other'],
];

function pieceAt(text: string, start: number): Piece {
  const until = (end: string, included: number) => {
    const at = text.indexOf(end, start + 1);
    return text.slice(start, at < 0 ? undefined : at + included);
  };
  if (text[start] !== '<') return { kind: 'text', text: until('<', 0) };
  for (const [opening, closing, kind] of DELIMITED) {
    if (text.startsWith(opening, start)) return { kind, text: until(closing, closing.length) };
  }
  let at = start;
  for (let quote = ''; at < text.length && (quote !== '' || text[at] !== '>'); at++) {
    const character = text.charAt(at);
    if (character === quote) quote = '';
    else if (quote === '' && (character === '"' || character === "'")) quote = character;
  }
  const tag = text.slice(start, at + 1);
  return {
    kind: tag.startsWith('</') ? 'close' : tag.endsWith('/>') ? 'empty' : 'open',
    text: tag,
  };
}

function highlight({ kind, text }: Piece): Token[] {
  if (kind === 'text') return [{ kind: 'plain', text }];
  if (kind === 'other') return [{ kind: 'comment', text }];
  return text
    .split(/("[^"]*"|'[^']*')/)
    .map((part, index): Token => ({ kind: index % 2 === 1 ? 'string' : 'name', text: part }));
}

/** Adds line breaks only between tags, so that text content stays as it is. */
export function formatXml(text: string): Token[] {
  const pieces: Piece[] = [];
  for (let at = 0; at < text.length;) {
    const piece = pieceAt(text, at);
    pieces.push(piece);
    at += piece.text.length;
  }
  const tokens: Token[] = [];
  let depth = 0;
  let previous: PieceKind | null = null;
  for (const [index, piece] of pieces.entries()) {
    const isOnlyContent = previous === 'open' && pieces[index + 1]?.kind === 'close';
    if (piece.kind === 'text' && piece.text.trim() === '' && !isOnlyContent) continue;
    if (piece.kind === 'close') depth--;
    const isInline =
      piece.kind === 'text' ||
      previous === 'text' ||
      (previous === 'open' && piece.kind === 'close');
    if (previous !== null && !isInline) tokens.push(newline(depth));
    for (const token of highlight(piece)) tokens.push(token);
    if (piece.kind === 'open') depth++;
    previous = piece.kind;
  }
  return tokens;
}
