// A button that is disabled, with the reason as its tooltip, for a user who lacks a permission.
import type { ComponentProps } from 'react';
import { useDenial, type Need } from '../api/permissions';
import { escapeHidden } from '../lib/hidden';
import { Button } from './Button';

export function GuardedButton({ needs, ...rest }: ComponentProps<typeof Button> & { needs: Need }) {
  const denial = useDenial(needs);
  return <Button {...rest} {...(denial && { disabled: true, title: escapeHidden(denial) })} />;
}
