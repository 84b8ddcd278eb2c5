// Server-sent events over fetch. EventSource cannot send headers or show the body of an error response.

export interface ServerEvent {
  name: string;
  data: string;
  /** The event's own id. Unlike in EventSource, it is not inherited from earlier events. */
  id: string | null;
}

/** Splits a stream of text, cut at any position, into events. */
export class EventParser {
  private line = '';
  private afterCarriageReturn = false;
  private name = '';
  private data: string[] = [];
  private id: string | null = null;

  push(chunk: string): ServerEvent[] {
    if (chunk === '') return [];
    const text = this.afterCarriageReturn && chunk.startsWith('\n') ? chunk.slice(1) : chunk;
    this.afterCarriageReturn = chunk.endsWith('\r');
    const parts = text.split(/\r\n|\n|\r/);
    const rest = parts.pop() ?? '';
    const events: ServerEvent[] = [];
    for (const part of parts) {
      const event = this.takeLine(this.line + part);
      this.line = '';
      if (event) events.push(event);
    }
    this.line += rest;
    return events;
  }

  private takeLine(line: string): ServerEvent | null {
    if (line === '') {
      const event = { name: this.name || 'message', data: this.data.join('\n'), id: this.id };
      const isEmpty = this.data.length === 0 && this.id === null;
      this.name = '';
      this.data = [];
      this.id = null;
      return isEmpty ? null : event;
    }
    const colon = line.indexOf(':');
    const field = colon < 0 ? line : line.slice(0, colon);
    const value = colon < 0 ? '' : line.slice(line[colon + 1] === ' ' ? colon + 2 : colon + 1);
    if (field === 'event') this.name = value;
    else if (field === 'data') this.data.push(value);
    else if (field === 'id') this.id = value;
    return null;
  }
}

/** Yields the events of each network chunk together, so that the caller renders once per chunk. */
export async function* readEvents(response: Response): AsyncGenerator<ServerEvent[]> {
  if (!response.body) return;
  const reader = response.body.getReader();
  const decoder = new TextDecoder();
  const parser = new EventParser();
  try {
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      yield parser.push(decoder.decode(chunk.value, { stream: true }));
    }
  } finally {
    await reader.cancel().catch(() => undefined);
  }
}
