// Tables: plain, paged by the server, or sorted and paged in the browser.
import { useEffect, useState, type ReactNode } from 'react';
import { PAGE_SIZE, type Paged } from '../api/hooks';
import { formatNumber } from '../lib/format';
import type { ListPosition, ListView } from '../lib/url';
import { Button } from './Button';
import { Icon, type IconName } from './Icon';
import { Loaded, Warnings } from './States';

export interface Column<T> {
  header: string;
  cell: (row: T) => ReactNode;
  /** Aligned right, and sorted in descending order first. */
  numeric?: boolean;
  /** The column's `sort` value in the URL and the API. */
  sort?: string;
  /** What `LocalTable` sorts a column with `sort` by. */
  value?: (row: T) => string | number | null;
  /** Left out at phone width. */
  optional?: boolean;
  /** A column of buttons, whose header only screen readers get. */
  actions?: boolean;
  className?: string;
}

interface Props<T> {
  label: string;
  columns: Column<T>[];
  rowKey: (row: T) => string | number;
  /** Shown instead of a table without rows. */
  empty?: ReactNode;
}

interface RowsProps<T> extends Props<T> {
  rows: readonly T[];
  view?: ListView;
}

function classOf<T>({ numeric, optional, actions, className }: Column<T>) {
  const classes = [numeric && 'numeric', optional && 'optional', actions && 'actions', className];
  return classes.filter(Boolean).join(' ') || undefined;
}

function Header<T>({ column, view }: { column: Column<T>; view?: ListView }) {
  const { sort, header } = column;
  if (!sort || !view) {
    return (
      <th scope="col" className={classOf(column)}>
        {column.actions ? <span className="sr-only">{header}</span> : header}
      </th>
    );
  }
  const active = view.sort === sort;
  const ascending = view.order === 'asc';
  const order = (active ? ascending : column.numeric) ? 'desc' : 'asc';
  const direction = ascending ? 'ascending' : 'descending';
  return (
    <th scope="col" className={classOf(column)} aria-sort={active ? direction : undefined}>
      <button type="button" onClick={() => view.change({ sort, order, page: 1 })}>
        {header}
        <Icon name={active && ascending ? 'up' : 'down'} size={12} />
      </button>
    </th>
  );
}

export function Table<T>(props: RowsProps<T>) {
  const { label, columns, rows } = props;
  if (rows.length === 0 && props.empty) return props.empty;
  return (
    <div className="table-scroll" role="group" aria-label={label} tabIndex={0}>
      <table className="table" aria-label={label}>
        <thead>
          <tr>
            {columns.map((column) => (
              <Header key={column.header} column={column} view={props.view} />
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={props.rowKey(row)}>
              {columns.map((column) => (
                <td key={column.header} className={classOf(column)}>
                  {column.cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

const lastPage = (total: number) => Math.max(Math.ceil(total / PAGE_SIZE), 1);

function Pager({ view: { page, change }, total }: { view: ListView; total: number }) {
  if (total <= PAGE_SIZE) return null;
  const last = lastPage(total);
  const start = (Math.min(page, last) - 1) * PAGE_SIZE;
  const button = (label: string, icon: IconName, to: number) => (
    <Button
      small
      icon={icon}
      aria-label={label}
      disabled={to === page || to < 1 || to > last}
      onClick={() => change({ page: to })}
    />
  );
  return (
    <div className="pager">
      <span className="muted" aria-live="polite">
        {formatNumber(start + 1)}–{formatNumber(Math.min(start + PAGE_SIZE, total))} of{' '}
        {formatNumber(total)}
      </span>
      {last > 2 && button('First page', 'first', 1)}
      {button('Previous page', 'left', page - 1)}
      {button('Next page', 'right', page + 1)}
      {last > 2 && button('Last page', 'last', last)}
    </div>
  );
}

/** A list from `usePaged`, with its loading and error states and its warnings. */
export function PagedTable<T>({ paged, ...table }: Props<T> & { paged: Paged<T> }) {
  const { query, view } = paged;
  // A list may have shrunk since its link was made.
  const last = query.isFetching || !query.data ? view.page : lastPage(query.data.total);
  useEffect(() => {
    if (view.page > last) view.change({ page: last });
  }, [view, last]);
  return (
    <Loaded query={query}>
      {({ items, total, warnings }) => (
        <>
          <Warnings warnings={warnings} />
          <Table {...table} view={view} rows={items} empty={total > 0 ? undefined : table.empty} />
          <Pager view={view} total={total} />
        </>
      )}
    </Loaded>
  );
}

const collator = new Intl.Collator();

function compare(a: string | number | null, b: string | number | null): number {
  if (a === null || b === null) return Number(b === null) - Number(a === null);
  return typeof a === 'number' && typeof b === 'number' ? a - b : collator.compare(`${a}`, `${b}`);
}

/** A complete list, shown a page at a time. Without a `view`, its position is not in the URL. */
export function LocalTable<T>(props: RowsProps<T>) {
  const [own, setOwn] = useState<ListPosition>({ sort: '', order: 'asc', page: 1 });
  const asked = props.view ?? { ...own, change: (changes) => setOwn({ ...own, ...changes }) };
  const view = { ...asked, page: Math.min(asked.page, lastPage(props.rows.length)) };
  const value = props.columns.find((each) => each.sort === view.sort)?.value;
  const sign = view.order === 'asc' ? 1 : -1;
  const all = value
    ? props.rows.toSorted((a, b) => sign * compare(value(a), value(b)))
    : props.rows;
  const rows = all.slice((view.page - 1) * PAGE_SIZE, view.page * PAGE_SIZE);
  return (
    <>
      <Table {...props} rows={rows} view={view} />
      <Pager view={view} total={all.length} />
    </>
  );
}
