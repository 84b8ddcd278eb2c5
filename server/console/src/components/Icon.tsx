// Outline icons on a 24 by 24 grid. They are decorative: the control around one carries the label.
const CIRCLE = 'M3 12a9 9 0 1 0 18 0a9 9 0 1 0-18 0';

const PATHS = {
  overview: 'M4 4h6v8H4zM14 4h6v4h-6zM14 12h6v8h-6zM4 16h6v4H4z',
  broker: 'M4 4h16v6H4zM4 14h16v6H4zM7.5 7h.01M7.5 17h.01',
  topic: 'M4 6h16M4 12h16M4 18h9',
  group:
    'M6 8a3 3 0 1 0 6 0a3 3 0 1 0-6 0M3 20a6 5.5 0 0 1 12 0M16 5a3 3 0 0 1 0 6M18 15a6 6 0 0 1 3 5',
  schema: 'M9 4C4 4 9 12 4 12c5 0 0 8 5 8M15 4c5 0 0 8 5 8c-5 0 0 8-5 8',
  transaction: 'M4 8h15M15 4l4 4l-4 4M20 16H5M9 12l-4 4l4 4',
  user: 'M8 8a4 4 0 1 0 8 0a4 4 0 1 0-8 0M5 21a7 6 0 0 1 14 0',
  shield: 'M12 3l8 3v6c0 4-3 7-8 9c-5-2-8-5-8-9V6z',
  lock: 'M5 11h14v9H5zM8 11V8a4 4 0 0 1 8 0v3',
  key: 'M3 16a4 4 0 1 0 8 0a4 4 0 1 0-8 0M10 13l9-9M16 7l3 3',
  search: 'M4 11a7 7 0 1 0 14 0a7 7 0 1 0-14 0M16 16l4 4',
  filter: 'M4 5h16l-6 8v6l-4-2v-4z',
  plus: 'M12 5v14M5 12h14',
  close: 'M6 6l12 12M18 6L6 18',
  check: 'M5 13l4 4L19 7',
  trash: 'M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13',
  edit: 'M4 20l1-4L16 5l3 3L8 19z',
  copy: 'M9 9h11v11H9zM5 15H4V4h11v1',
  download: 'M12 4v11M7 11l5 5l5-5M5 20h14',
  refresh: 'M20 12a8 8 0 1 1-2.5-5.8L20 9M20 4v5h-5',
  play: 'M7 5l12 7l-12 7z',
  pause: 'M8 5v14M16 5v14',
  stop: 'M6 6h12v12H6z',
  send: 'M21 3L3 10l8 3l3 8zM11 13l4-4',
  left: 'M15 6l-6 6l6 6',
  right: 'M9 6l6 6l-6 6',
  first: 'M17 6l-6 6l6 6M7 6v12',
  last: 'M7 6l6 6l-6 6M17 6v12',
  up: 'M6 15l6-6l6 6',
  down: 'M6 9l6 6l6-6',
  menu: 'M4 6h16M4 12h16M4 18h16',
  clock: `${CIRCLE}M12 7v5l3 2`,
  ok: `${CIRCLE}M8 12.5l3 3l5-6`,
  info: `${CIRCLE}M12 11v5M12 8h.01`,
  error: `${CIRCLE}M12 8v5M12 16h.01`,
  warning: 'M12 4l9.5 16h-19zM12 10v4M12 17h.01',
  inbox: 'M3 13l3-8h12l3 8v6H3zM3 13h5l1 3h6l1-3h5',
  sun: 'M8 12a4 4 0 1 0 8 0a4 4 0 1 0-8 0M12 2v2M12 20v2M2 12h2M20 12h2M5 5l1.4 1.4M17.6 17.6L19 19M5 19l1.4-1.4M17.6 6.4L19 5',
  moon: 'M20 14A8.5 8.5 0 1 1 10 4a7 7 0 0 0 10 10z',
  monitor: 'M3 5h18v11H3zM8 20h8M12 16v4',
  exit: 'M10 4H5v16h5M10 12h10M16 8l4 4l-4 4',
};

export type IconName = keyof typeof PATHS;

export function Icon({ name, size = 16 }: { name: IconName; size?: number }) {
  return (
    <svg className="icon" width={size} height={size} viewBox="0 0 24 24" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}
