// The navigation around every page.
import { useEffect, useRef, useState } from 'react';
import { Link, NavLink, Outlet, useLocation } from 'react-router';
import { api } from '../api/client';
import { useAction } from '../api/hooks';
import { useSession } from '../api/session';
import { Badge, Button, Icon, InlineError, Name, type IconName } from '../components';
import { links } from '../lib/url';
import { Boundary } from './Boundary';
import { Brand } from './Brand';
import { applyTheme, storedTheme, type Theme } from './theme';

const SECTIONS: [string, string, IconName][] = [
  ['Overview', links.overview, 'overview'],
  ['Brokers', links.brokers, 'broker'],
  ['Topics', links.topics, 'topic'],
  ['Consumer groups', links.groups, 'group'],
  ['Schemas', links.schemas, 'schema'],
  ['Transactions', links.transactions, 'transaction'],
  ['Cluster links', links.clusterLinks, 'copy'],
  ['Reassignments', links.reassignments, 'refresh'],
  ['Backups', links.backups, 'clock'],
  ['Quotas', links.quotas, 'filter'],
  ['Users', links.users, 'user'],
  ['ACLs', links.acls, 'shield'],
];

const THEMES: [Theme, string, IconName][] = [
  ['system', 'System theme', 'monitor'],
  ['light', 'Light theme', 'sun'],
  ['dark', 'Dark theme', 'moon'],
];

function ThemeSwitch() {
  const [chosen, setChosen] = useState(storedTheme);
  return (
    <div className="segmented" role="group" aria-label="Theme">
      {THEMES.map(([theme, label, icon]) => (
        <button
          key={theme}
          type="button"
          title={label}
          aria-label={label}
          aria-pressed={theme === chosen}
          onClick={() => {
            applyTheme(theme);
            setChosen(theme);
          }}
        >
          <Icon name={icon} size={14} />
        </button>
      ))}
    </div>
  );
}

function Account() {
  const session = useSession();
  const logout = useAction(() => api.delete('/session'));
  if (!session.authenticated) {
    return session.login_available && <Link to={links.login}>Log in</Link>;
  }
  return (
    <div className="row">
      <span className="grow">
        <Name text={session.principal?.replace(/^User:/, '') ?? ''} />
      </span>
      <Button small icon="exit" busy={logout.isPending} onClick={() => logout.mutate()}>
        Log out
      </Button>
      <InlineError error={logout.error} />
    </div>
  );
}

function focusSearch(event: KeyboardEvent) {
  const typing = event.target instanceof Element && event.target.closest('input, textarea, dialog');
  const search = document.querySelector<HTMLElement>('main input[type=search]');
  if (event.key !== '/' || event.ctrlKey || event.metaKey || typing || !search) return;
  event.preventDefault();
  search.focus();
}

export function Layout() {
  const session = useSession();
  const [menuOpen, setMenuOpen] = useState(false);
  const main = useRef<HTMLElement>(null);
  // The tabs of a topic are one page.
  const page = useLocation().pathname.split('/').slice(0, 4).join('/');
  const shown = useRef(page);
  useEffect(() => {
    if (shown.current === page) return;
    shown.current = page;
    window.scrollTo(0, 0);
    main.current?.focus({ preventScroll: true });
  }, [page]);
  useEffect(() => {
    document.addEventListener('keydown', focusSearch);
    return () => document.removeEventListener('keydown', focusSearch);
  }, []);
  return (
    <div className="layout">
      <header className="sidebar">
        <Button className="skip" onClick={() => main.current?.focus()}>
          Skip to content
        </Button>
        <div className="sidebar-top">
          <Brand />
          {session.read_only && <Badge tone="warning">Read-only</Badge>}
          <Button
            className="menu-button"
            variant="ghost"
            icon={menuOpen ? 'close' : 'menu'}
            aria-label="Menu"
            aria-expanded={menuOpen}
            onClick={() => setMenuOpen(!menuOpen)}
          />
        </div>
        <div className={menuOpen ? 'menu open' : 'menu'}>
          <nav aria-label="Main">
            {SECTIONS.map(([label, to, icon]) => (
              <NavLink
                key={to}
                to={to}
                end={to === links.overview}
                onClick={() => setMenuOpen(false)}
              >
                <Icon name={icon} />
                {label}
              </NavLink>
            ))}
          </nav>
          <div className="sidebar-bottom stack">
            <Account />
            <ThemeSwitch />
            <span className="hint">
              Node {session.node_id} · version {session.version}
            </span>
          </div>
        </div>
      </header>
      <main ref={main} tabIndex={-1}>
        <Boundary key={page}>
          <Outlet />
        </Boundary>
      </main>
    </div>
  );
}
