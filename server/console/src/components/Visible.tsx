// Text from outside, with its control and bidirectional characters made visible.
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
