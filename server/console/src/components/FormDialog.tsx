// The dialog of every write. It sends once, cannot be edited or closed until the response has
// arrived, and shows only the errors and results of its current inputs, above its buttons.
import { useMutation } from '@tanstack/react-query';
import { useEffect, useRef, useState, type ReactNode, type SyntheticEvent } from 'react';
import { useAction } from '../api/hooks';
import { sentence } from '../lib/format';
import { escapeHidden } from '../lib/hidden';
import { Button } from './Button';
import { Dialog, type DialogProps } from './Dialog';
import { Field } from './Field';
import { InlineError } from './States';
import { toast } from './Toasts';
import { Visible } from './Visible';

interface FormProps<T> extends DialogProps {
  /** Label of the submit button. */
  submit: string;
  /** If it throws, the dialog stays open and shows the error. */
  action: () => Promise<T>;
  /** Text of the toast. */
  success?: string;
  onSuccess?: (result: T) => void;
  /** What must be read after a success. Unless it is falsy, it replaces the form. */
  outcome?: (result: T) => ReactNode;
  /** A second button, for a request that changes nothing and resolves to its verdict. */
  check?: { label: string; run: () => Promise<ReactNode> };
  /** Stays in sight above the buttons. */
  notice?: ReactNode;
  /** Offers only the `check`. */
  readOnly?: boolean;
  disabled?: boolean;
  danger?: boolean;
}

function useIsMounted() {
  const isMounted = useRef(false);
  useEffect(() => {
    isMounted.current = true;
    return () => {
      isMounted.current = false;
    };
  }, []);
  return isMounted;
}

/** A form that runs one write, and closes when that has succeeded. */
export function FormDialog<T>(props: FormProps<T>) {
  const [outcome, setOutcome] = useState<ReactNode>(null);
  // The browser's Back button can still remove the dialog.
  const isMounted = useIsMounted();
  const focused = useRef<Element | null>(null);
  const check = useMutation({ mutationFn: async () => props.check?.run() });
  const write = useAction(props.action, {
    success: props.success,
    onSuccess: (result) => {
      const shown = props.outcome?.(result);
      if (shown) setOutcome(shown);
      else if (isMounted.current) props.onClose();
      props.onSuccess?.(result);
    },
    onError: ({ message }) => {
      if (!isMounted.current) toast(`${props.title}: ${sentence(message)}`, 'error');
    },
  });
  const { isPending, isError } = write;
  // A field loses the focus while it is disabled.
  useEffect(() => {
    if (isError && focused.current instanceof HTMLElement) focused.current.focus();
  }, [isError]);
  const submit = (event: SyntheticEvent) => {
    event.preventDefault();
    if (props.disabled || props.readOnly || write.isSuccess) return;
    focused.current = document.activeElement;
    check.reset();
    write.mutate();
  };
  const clear = () => {
    check.reset();
    if (isError) write.reset();
  };
  // Some inputs are buttons.
  const clearAfterButton = ({ target }: SyntheticEvent) => {
    if (target instanceof Element && target.closest('button')) clear();
  };
  const frame = { title: props.title, size: props.size, onClose: props.onClose };
  if (outcome) {
    return (
      <Dialog {...frame}>
        <div className="stack">
          {outcome}
          <div className="dialog-actions">
            <Button variant="primary" ref={(button) => button?.focus()} onClick={props.onClose}>
              Done
            </Button>
          </div>
        </div>
      </Dialog>
    );
  }
  return (
    <Dialog {...frame} locked={isPending}>
      <form className="stack" onSubmit={submit} onChange={clear}>
        <fieldset className="stack" disabled={isPending} onClickCapture={clearAfterButton}>
          {props.children}
        </fieldset>
        <div className="dialog-actions">
          <fieldset className="stack dialog-results" disabled={isPending}>
            {props.notice}
            <InlineError error={write.error ?? check.error} />
            {check.data}
          </fieldset>
          {props.check && (
            <Button
              icon="check"
              className="dialog-check"
              disabled={isPending || props.disabled}
              busy={check.isPending}
              onClick={() => {
                clear();
                check.mutate();
              }}
            >
              {props.check.label}
            </Button>
          )}
          {!props.readOnly && (
            <>
              <Button disabled={isPending} onClick={props.onClose}>
                Cancel
              </Button>
              <Button
                type="submit"
                variant={props.danger ? 'danger' : 'primary'}
                disabled={props.disabled}
                busy={isPending}
                // After a quick refusal, the second click of a double click would confirm what has changed.
                onClick={(event) => event.detail > 1 && event.preventDefault()}
              >
                {props.submit}
              </Button>
            </>
          )}
        </div>
      </form>
    </Dialog>
  );
}

/** A destructive write, which is enabled once `name` has been typed. */
export function ConfirmByName<T>({ name, children, ...form }: FormProps<T> & { name: string }) {
  const [typed, setTyped] = useState('');
  // A hidden character is typed as it is shown.
  const matches = escapeHidden(typed).trim() === escapeHidden(name).trim();
  return (
    <FormDialog {...form} danger disabled={!matches || form.disabled}>
      <div className="stack">{children}</div>
      <Field
        label="Type the name to confirm"
        hint={
          <code className="exact expected">
            <Visible text={name} />
          </code>
        }
      >
        <input
          value={typed}
          autoComplete="off"
          autoCapitalize="none"
          spellCheck={false}
          onChange={(event) => setTyped(event.target.value)}
        />
      </Field>
    </FormDialog>
  );
}
