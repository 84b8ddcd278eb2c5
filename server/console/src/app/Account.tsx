// Who is logged in, with the groups that its ACLs may name.
import { Link, useNavigate } from 'react-router';
import { api } from '../api/client';
import { useAction } from '../api/hooks';
import { useSession } from '../api/session';
import { Button, InlineError, Name, Visible } from '../components';
import { plural } from '../lib/format';
import { links } from '../lib/url';

/** More groups than these start collapsed. */
const OPEN_GROUPS_MAX = 3;

function Groups() {
  const { groups } = useSession();
  if (groups.length === 0) return null;
  return (
    <details className="account-groups hint" open={groups.length <= OPEN_GROUPS_MAX}>
      <summary>Member of {plural(groups.length, 'group')}</summary>
      <ul aria-label="Your groups">
        {groups.map((group) => (
          <li key={group}>
            <Visible text={group} />
          </li>
        ))}
      </ul>
    </details>
  );
}

export function Account() {
  const session = useSession();
  const navigate = useNavigate();
  // The next user did not ask for this page, and may not be allowed to see it.
  const logout = useAction(() => api.delete('/session'), {
    onSuccess: () => void navigate(links.overview),
  });
  if (!session.authenticated) {
    return session.login_available && <Link to={links.login}>Log in</Link>;
  }
  return (
    <>
      <div className="row">
        <span className="grow">
          <Name text={session.principal?.replace(/^User:/, '') ?? ''} />
        </span>
        <Button small icon="exit" busy={logout.isPending} onClick={() => logout.mutate()}>
          Log out
        </Button>
        <InlineError error={logout.error} />
      </div>
      <Groups />
    </>
  );
}
