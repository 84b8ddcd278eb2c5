// Deletes a subject or one version: softly, permanently, or both in turn.
import { useState } from 'react';
import { useNavigate } from 'react-router';
import { path, registry } from '../../api/client';
import { Checkbox, ConfirmByName } from '../../components';
import { unless, type Version } from './api';

const ALREADY_SOFT_DELETED = ['40404', '40406'];

export interface Deletion {
  /** Without one, all versions are deleted. */
  version?: number;
  /** That version, or the newest one of the subject, when the dialog was opened. */
  expected: Version;
  /** It is soft-deleted, so only the permanent deletion is left. */
  isDeleted: boolean;
  /** Where to go afterwards. */
  next: string;
}

export function DeleteDialog(props: Deletion & { subject: string; onClose: () => void }) {
  const { subject, version, isDeleted, expected } = props;
  const condition = { expectedVersion: expected.version, expectedId: expected.id };
  const navigate = useNavigate();
  const [isPermanent, setPermanent] = useState(isDeleted);
  const url = path`/subjects/${subject}` + (version ? `/versions/${version}` : '');
  const title = `Delete ${version ? `version ${version}` : 'subject'}${isDeleted ? ' permanently' : ''}`;
  const remove = async () => {
    if (!isDeleted) await registry.delete(url, condition).catch(unless(...ALREADY_SOFT_DELETED));
    if (isPermanent) await registry.delete(url, { ...condition, permanent: true });
  };
  return (
    <ConfirmByName
      title={title}
      name={subject}
      submit="Delete"
      success={version ? 'Version deleted' : 'Subject deleted'}
      action={remove}
      onSuccess={() => void navigate(props.next)}
      onClose={props.onClose}
    >
      <p>
        This deletes {version ? 'version' : 'all versions up to'} {expected.version}, with schema{' '}
        {expected.id}.
      </p>
      <p>
        {isPermanent
          ? 'Records written with a removed schema can no longer be decoded, unless another subject has the same schema.'
          : 'A deleted version is hidden from clients, but its id still resolves, so existing records stay readable.'}
      </p>
      {!isDeleted && (
        <Checkbox label="Delete permanently" value={isPermanent} onChange={setPermanent} />
      )}
    </ConfirmByName>
  );
}
