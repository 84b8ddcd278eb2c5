// SCRAM users.
import { useState } from 'react';
import { Link } from 'react-router';
import { api, ApiError, path, withParams } from '../../api/client';
import { useApi, usePaged } from '../../api/hooks';
import { useSession } from '../../api/session';
import type { Page, SecurityState, User } from '../../api/types';
import {
  Alert,
  Badge,
  Card,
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

/** PUT would silently replace the password of an existing user. */
async function refuseExisting(name: string) {
  const { items } = await api.get<Page<User>>('/users', { q: name, limit: 1000 });
  if (items.some((user) => user.name === name)) {
    throw new ApiError(409, 'conflict', `user ${name} already exists`);
  }
}

/** Creates a user, or changes the password of `user`. */
function SetPassword({ user, onClose }: { user?: string; onClose: () => void }) {
  const { principal } = useSession();
  const [typed, setTyped] = useState('');
  const [password, setPassword] = useState('');
  const [repeated, setRepeated] = useState('');
  const name = user ?? typed.trim();
  const save = async () => {
    if (password !== repeated) throw new Error('the passwords differ');
    if (!user) await refuseExisting(name);
    await api.put(path`/users/${name}`, { password });
  };
  const secret = { type: 'password', required: true, autoComplete: 'new-password' };
  return (
    <FormDialog
      title={user ? `Change the password of ${user}` : 'Create user'}
      submit={user ? 'Save' : 'Create'}
      success={user ? 'Changed the password' : `Created ${name}`}
      disabled={!name}
      action={save}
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
      {user && principal === `User:${user}` && <Alert>You will have to log in again.</Alert>}
    </FormDialog>
  );
}

type Open = { dialog: 'password'; user?: string } | { dialog: 'delete'; user: string } | null;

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
    cell: ({ name: user }) => (
      <>
        <GuardedButton
          needs={['alter', 'cluster']}
          variant="ghost"
          small
          icon="key"
          aria-label={`Change the password of ${user}`}
          onClick={() => setOpen({ dialog: 'password', user })}
        />
        <GuardedButton
          needs={['alter', 'cluster']}
          variant="ghost"
          small
          icon="trash"
          aria-label={`Delete ${user}`}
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
          name={open.user}
          submit="Delete"
          success={`Deleted ${open.user}`}
          action={() => api.delete(path`/users/${open.user}`)}
          onClose={close}
        >
          <p>The user can no longer log in. Its ACLs remain.</p>
          {principal === `User:${open.user}` && (
            <Alert tone="warning">You are logged in as this user.</Alert>
          )}
        </ConfirmByName>
      )}
    </>
  );
}
