import type { ComponentProps } from 'react';
import { escapeHidden } from '../lib/hidden';
import { Icon, type IconName } from './Icon';
import { toast } from './Toasts';

interface Props extends ComponentProps<'button'> {
  variant?: 'default' | 'primary' | 'danger' | 'ghost';
  small?: boolean;
  /** A button with only an icon needs an `aria-label`. */
  icon?: IconName;
  /** Shows a spinner and ignores clicks, but keeps the focus. */
  busy?: boolean;
}

export function Button({ variant = 'default', small, icon, busy, children, ...rest }: Props) {
  const classes = ['button', variant, small && 'small', !children && 'square', rest.className];
  return (
    <button
      type="button"
      title={rest['aria-label'] && escapeHidden(rest['aria-label'])}
      aria-disabled={busy}
      {...rest}
      className={classes.filter(Boolean).join(' ')}
      onClick={busy ? (event) => event.preventDefault() : rest.onClick}
    >
      {busy ? <span className="spinner" /> : icon && <Icon name={icon} />}
      {children}
    </button>
  );
}

/** The Clipboard API exists only with TLS or on localhost. */
async function copy(text: string) {
  if (window.isSecureContext) return navigator.clipboard.writeText(text);
  const fill = (event: ClipboardEvent) => {
    event.clipboardData?.setData('text/plain', text);
    event.preventDefault();
  };
  document.addEventListener('copy', fill);
  // eslint-disable-next-line @typescript-eslint/no-deprecated -- the only way without TLS
  const copied = document.execCommand('copy');
  document.removeEventListener('copy', fill);
  if (!copied) throw new Error('copying was refused');
}

export function CopyButton({ text, label = 'Copy' }: { text: string; label?: string }) {
  const onClick = () => {
    copy(text).then(
      () => toast('Copied'),
      () => toast('The browser did not allow copying', 'error'),
    );
  };
  return <Button variant="ghost" small icon="copy" aria-label={label} onClick={onClick} />;
}
