// A form whose write the node refuses if it would lose records. It then shows how many, and asks.
import { useState, type ReactNode } from 'react';
import { ApiError } from '../api/client';
import { Checkbox } from './Field';
import { FormDialog } from './FormDialog';
import { Notices } from './States';

interface Props {
  title: string;
  submit: string;
  success: string;
  /** The request body. A confirmation holds only for the body that was refused. */
  body: object;
  send: (body: object) => Promise<unknown>;
  onClose: () => void;
  children: ReactNode;
}

interface Refusal {
  request: string;
  losses: string[];
  accepted: boolean;
}

export function LossDialog({ body, send, children, ...form }: Props) {
  const [last, setLast] = useState<Refusal | null>(null);
  const request = JSON.stringify(body);
  const refusal = last?.request === request ? last : null;
  const action = async () => {
    try {
      await send(refusal?.accepted ? { ...body, accept_loss: true } : body);
    } catch (error) {
      if (!(error instanceof ApiError) || error.losses.length === 0) throw error;
      setLast({ request, losses: error.losses, accepted: false });
      throw new ApiError(error.status, error.code, 'nothing was changed');
    }
  };
  return (
    <FormDialog
      {...form}
      action={action}
      danger={refusal !== null}
      disabled={refusal?.accepted === false}
      notice={
        refusal && (
          <>
            <Notices tone="warning" texts={refusal.losses} />
            <Checkbox
              label="Make the change anyway. This cannot be undone."
              value={refusal.accepted}
              onChange={(accepted) => setLast({ ...refusal, accepted })}
            />
          </>
        )
      }
    >
      {children}
    </FormDialog>
  );
}
