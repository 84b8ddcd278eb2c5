// The navigation around every page.
import { useEffect, useRef, useState } from 'react';
import { NavLink, Outlet, useLocation } from 'react-router';
import { useAllows } from '../api/permissions';
import { useSession } from '../api/session';
import type { AclOperation } from '../api/types';
import { Badge, Button, Icon, type IconName } from '../components';
import { links } from '../lib/url';
import { Account } from './Account';
import { Boundary } from './Boundary';
import { Brand } from './Brand';
import { ClusterName } from './ClusterName';
import { applyTheme, storedTheme, type Theme } from './theme';

interface SectionProps {
  section: [label: string, to: string, icon: IconName, onCluster?: AclOperation];
  onClick: () => void;
}

const SECTIONS: SectionProps['section'][] = [
  ['Overview', links.overview, 'overview'],
  ['Brokers', links.brokers, 'broker'],
  ['Topics', links.topics, 'topic'],
  ['Consumer groups', links.groups, 'group'],
  ['Load', links.load, 'monitor', 'describe'],
  ['Schemas', links.schemas, 'schema'],
  ['Transactions', links.transactions, 'transaction'],
  ['Cluster links', links.clusterLinks, 'copy', 'describe'],
  ['Reassignments', links.reassignments, 'refresh', 'describe'],
  ['Backups', links.backups, 'clock', 'describe'],
  ['Quotas', links.quotas, 'filter', 'describe_configs'],
  ['Users', links.users, 'user', 'describe'],
  ['ACLs', links.acls, 'shield', 'describe'],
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

/** Leaves out a section that the user's ACLs would refuse. */
function Section({ section: [label, to, icon, operation], onClick }: SectionProps) {
  const allowed = useAllows([operation ?? 'describe', 'cluster']);
  if (operation && !allowed) return null;
  return (
    <NavLink to={to} end={to === links.overview} onClick={onClick}>
      <Icon name={icon} />
      {label}
    </NavLink>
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
          <ClusterName />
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
            {SECTIONS.map((section) => (
              <Section key={section[1]} section={section} onClick={() => setMenuOpen(false)} />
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
