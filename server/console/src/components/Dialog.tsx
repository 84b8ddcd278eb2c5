// Modal dialogs. One is open while it is mounted; the browser traps the focus and handles Escape.
import { useId, useLayoutEffect, useRef, type ReactNode } from 'react';
import { useClusterName } from '../api/session';
import { Button } from './Button';
import { Name, Visible } from './Visible';

export interface DialogProps {
  title: string;
  onClose: () => void;
  /** A drawer fills the right side of the window, and a click beside it closes it. */
  size?: 'normal' | 'wide' | 'drawer';
  children: ReactNode;
}

/** While it is `locked`, nothing closes it. */
export function Dialog(props: DialogProps & { locked?: boolean }) {
  const { title, onClose, size = 'normal', locked, children } = props;
  const ref = useRef<HTMLDialogElement>(null);
  const id = useId();
  const cluster = useClusterName();
  useLayoutEffect(() => {
    const dialog = ref.current;
    dialog?.showModal();
    dialog?.querySelector<HTMLElement>('form :is(input, select, textarea):enabled')?.focus();
    // Closing before the element is removed returns the focus to the opener.
    return () => dialog?.close();
  }, []);
  return (
    <dialog
      ref={ref}
      className={`dialog ${size}`}
      aria-labelledby={id}
      aria-describedby={`${id}-cluster`}
      closedby={locked ? 'none' : size === 'drawer' ? 'any' : undefined}
      onClose={(event) => {
        if (event.target !== ref.current || ref.current.open) return;
        // Safari ignores `closedby`.
        if (locked) ref.current.showModal();
        else onClose();
      }}
    >
      <div className="dialog-header">
        <div>
          <h2 id={id}>
            <Visible text={title} />
          </h2>
          <p id={`${id}-cluster`} className="hint">
            Cluster <Name text={cluster} />
          </p>
        </div>
        <Button
          variant="ghost"
          small
          icon="close"
          aria-label="Close"
          disabled={locked}
          onClick={onClose}
        />
      </div>
      <div className="dialog-body">{children}</div>
    </dialog>
  );
}
