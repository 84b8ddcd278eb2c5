// What went wrong in a tail or a search.
import { ApiError } from '../../api/client';
import { Alert, InlineError, Visible, Warnings } from '../../components';
import { plural, sentence } from '../../lib/format';
import { isRunning, type StreamState } from './stream';

export function StreamNotices({ state }: { state: StreamState }) {
  const { status, error, progress } = state;
  const missing = (isRunning(state) ? null : progress?.missing_fields) ?? [];
  return (
    <>
      {status === 'failed' && <InlineError error={error} />}
      {/* An unreachable node has its own banner. */}
      {status === 'reconnecting' && error instanceof ApiError && error.status !== 0 && (
        <Alert tone="warning">{sentence(error.message)}</Alert>
      )}
      <Warnings warnings={state.warnings} />
      {missing.length > 0 && (
        <Alert tone="warning">
          None of the searched records has the field{' '}
          <code>
            <Visible text={missing.join(' or ')} />
          </code>
          . Check its spelling, and write <code>value["a-b"]</code> for a name with a hyphen.
        </Alert>
      )}
      {progress && progress.errors > 0 && (
        <Alert tone="warning">
          The filter failed on {plural(progress.errors, 'record')}. First error:{' '}
          <Visible text={progress.first_error ?? ''} />
        </Alert>
      )}
    </>
  );
}
