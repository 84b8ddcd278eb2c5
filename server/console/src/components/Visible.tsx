// Text from outside, with its control and bidirectional characters made visible.
import { Fragment } from 'react';
import { splitHidden } from '../lib/hidden';

export function Visible({ text, multiline }: { text: string; multiline?: boolean }) {
  return splitHidden(text, multiline).map((part, index) =>
    index % 2 === 0 ? (
      part
    ) : (
      <span key={index} className="control">
        {part}
      </span>
    ),
  );
}

/** The name of a resource, in a table or a sentence. */
export function Name({ text }: { text: string }) {
  return (
    <span className="name">
      <Visible text={text} />
    </span>
  );
}

/** A message of the server, whose `quoted` commands and values are set as code. */
export function Prose({ text, multiline }: { text: string; multiline?: boolean }) {
  return text.split(/`([^`\n]+)`/).map((part, index) => {
    const Part = index % 2 === 0 ? Fragment : 'code';
    return (
      <Part key={index}>
        <Visible text={part} multiline={multiline} />
      </Part>
    );
  });
}
