// SCRAM users.
import { useState } from 'react';
import { Link } from 'react-router';
import { api, path, withParams } from '../../api/client';
import { useApi, usePaged } from '../../api/hooks';
import { useSession } from '../../api/session';
import type { SecurityState, User } from '../../api/types';
import {
  Alert,
  Badge,
  Card,
  Checkbox,
  ConfirmByName,
  Empty,
  Field,
  FormDialog,
  GuardedButton,
  Name,
  PageHeader,
  PagedTable,
  SearchBox,
  type Column,
} from '../../components';
import { plural } from '../../lib/format';
import { links, useUrlState } from '../../lib/url';

const COLUMNS: Column<User>[] = [
  {
    header: 'Name',
    cell: (user) => (
      <div className="row">
        <Name text={user.name} />
        {user.is_super && <Badge tone="info">Super user</Badge>}
      </div>
    ),
  },
  { header: 'Mechanisms', optional: true, cell: (user) => user.mechanisms.join(', ') },
  {
    header: 'Access',
    className: 'nowrap',
    cell: ({ name }) => (
      <Link to={withParams(links.acls, { principal: `User:${name}` })}>View ACLs</Link>
    ),
  },
];

/** The connections that outlast a password, if there are any. */
function stillConnected({ open_connections: open, uncounted_brokers: uncounted }: User) {
  if (!open && !uncounted) return null;
  return (
    <Alert tone="warning">
      The password is changed. {plural(open ?? 0, 'Kafka connection')} that logged in with an
      earlier one {open === 1 ? 'is' : 'are'} still open.
      {uncounted && ` Those of these brokers could not be counted: ${uncounted.join(', ')}.`}
    </Alert>
  );
}

/** Creates a user, or changes the password of `user`. */
function SetPassword({ user, onClose }: { user?: User; onClose: () => void }) {
  const { principal } = useSession();
  const [typed, setTyped] = useState('');
  const [password, setPassword] = useState('');
  const [repeated, setRepeated] = useState('');
  const [disconnect, setDisconnect] = useState(false);
  const name = user?.name ?? typed.trim();
  const save = async () => {
    if (password !== repeated) throw new Error('the passwords differ');
    const expected_revision = user?.revision ?? '';
    return api.put<User>(path`/users/${name}`, { password, disconnect, expected_revision });
  };
  const secret = { type: 'password', required: true, autoComplete: 'new-password' };
  return (
    <FormDialog
      title={user ? `Change the password of ${name}` : 'Create user'}
      submit={user ? 'Save' : 'Create'}
      success={user ? 'Changed the password' : `Created ${name}`}
      disabled={!name}
      action={save}
      outcome={stillConnected}
      onClose={onClose}
    >
      {!user && (
        <Field label="Name">
          <input
            value={typed}
            autoComplete="off"
            autoCapitalize="none"
            onChange={(event) => setTyped(event.target.value)}
          />
        </Field>
      )}
      <Field label="Password">
        <input {...secret} value={password} onChange={(event) => setPassword(event.target.value)} />
      </Field>
      <Field label="Repeat the password">
        <input {...secret} value={repeated} onChange={(event) => setRepeated(event.target.value)} />
      </Field>
      {user && (
        <Checkbox label="End its Kafka connections" value={disconnect} onChange={setDisconnect} />
      )}
      {user && principal === `User:${name}` && <Alert>You will have to log in again.</Alert>}
    </FormDialog>
  );
}

type Open = { dialog: 'password'; user?: User } | { dialog: 'delete'; user: User } | null;

export function UsersPage() {
  const { read_only, principal } = useSession();
  const [search, setSearch] = useUrlState('q');
  const [open, setOpen] = useState<Open>(null);
  const close = () => setOpen(null);
  const paged = usePaged<User>('/users', { q: search.trim() || null });
  const security = useApi<SecurityState>('/security', {}, { refresh: false }).data;
  const actions: Column<User> = {
    header: 'Actions',
    actions: true,
    cell: (user) => (
      <>
        <GuardedButton
          needs={['alter', 'cluster']}
          variant="ghost"
          small
          icon="key"
          aria-label={`Change the password of ${user.name}`}
          onClick={() => setOpen({ dialog: 'password', user })}
        />
        <GuardedButton
          needs={['alter', 'cluster']}
          variant="ghost"
          small
          icon="trash"
          aria-label={`Delete ${user.name}`}
          onClick={() => setOpen({ dialog: 'delete', user })}
        />
      </>
    ),
  };
  return (
    <>
      <PageHeader
        title="Users"
        actions={
          !read_only && (
            <GuardedButton
              needs={['alter', 'cluster']}
              variant="primary"
              icon="plus"
              onClick={() => setOpen({ dialog: 'password' })}
            >
              Create user
            </GuardedButton>
          )
        }
      />
      {security?.authentication === false && (
        <Alert>
          Authentication is off. Users take effect once the nodes have a SASL listener;{' '}
          <code>jangbu init --secure</code> writes such a configuration.
        </Alert>
      )}
      <div className="toolbar">
        <SearchBox label="Search users" value={search} onChange={setSearch} />
      </div>
      <Card flush>
        <PagedTable
          paged={paged}
          label="Users"
          columns={read_only ? COLUMNS : [...COLUMNS, actions]}
          rowKey={({ name }) => name}
          empty={
            <Empty title={search ? 'No user matches' : 'No users'} icon="user">
              A user logs in with a password, from Kafka clients and in this console.
            </Empty>
          }
        />
      </Card>
      {open?.dialog === 'password' && <SetPassword user={open.user} onClose={close} />}
      {open?.dialog === 'delete' && (
        <ConfirmByName
          title="Delete user"
          name={open.user.name}
          submit="Delete"
          success={`Deleted ${open.user.name}`}
          action={() =>
            api.delete(path`/users/${open.user.name}`, { expected_revision: open.user.revision })
          }
          onClose={close}
        >
          <p>The user can no longer log in. Its ACLs remain.</p>
          {principal === `User:${open.user.name}` && (
            <Alert tone="warning">You are logged in as this user.</Alert>
          )}
        </ConfirmByName>
      )}
    </>
  );
}
