// Tables: plain, paged by the server, or sorted and paged in the browser.
import { useState, type ReactNode } from 'react';
import { PAGE_SIZE, type Paged } from '../api/hooks';
import { formatNumber } from '../lib/format';
import type { Sorting } from '../lib/url';
import { Button } from './Button';
import { Icon } from './Icon';
import { Loaded, Warnings } from './States';

export interface Column<T> {
  header: string;
  cell: (row: T) => ReactNode;
  /** Aligned right, and sorted in descending order first. */
  numeric?: boolean;
  /** The API's `sort` value for this column. */
  sort?: string;
  /** What `LocalTable` sorts by. */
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
  sorting?: Sorting;
  /** Shown instead of a table without rows. */
  empty?: ReactNode;
}

function classOf<T>({ numeric, optional, actions, className }: Column<T>) {
  const classes = [numeric && 'numeric', optional && 'optional', actions && 'actions', className];
  return classes.filter(Boolean).join(' ') || undefined;
}

function Header<T>({ column, sorting }: { column: Column<T>; sorting?: Sorting }) {
  const { sort, header } = column;
  if (!sort || !sorting) {
    return (
      <th scope="col" className={classOf(column)}>
        {column.actions ? <span className="sr-only">{header}</span> : header}
      </th>
    );
  }
  const active = sorting.sort === sort;
  const ascending = sorting.order === 'asc';
  const descendsNext = active ? ascending : column.numeric;
  const direction = ascending ? 'ascending' : 'descending';
  return (
    <th scope="col" className={classOf(column)} aria-sort={active ? direction : undefined}>
      <button type="button" onClick={() => sorting.set(sort, descendsNext ? 'desc' : 'asc')}>
        {header}
        <Icon name={active && ascending ? 'up' : 'down'} size={12} />
      </button>
    </th>
  );
}

export function Table<T>(props: Props<T> & { rows: readonly T[] }) {
  const { label, columns, rows } = props;
  if (rows.length === 0 && props.empty) return props.empty;
  return (
    <div className="table-scroll" role="group" aria-label={label} tabIndex={0}>
      <table className="table" aria-label={label}>
        <thead>
          <tr>
            {columns.map((column) => (
              <Header key={column.header} column={column} sorting={props.sorting} />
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

interface PagerProps extends Omit<Paged<unknown>, 'query'> {
  count: number;
  total: number;
}

function Pager({ start, count, total, previous, next }: PagerProps) {
  if (!previous && !next) return null;
  const range = count > 0 ? `${formatNumber(start + 1)}–${formatNumber(start + count)}` : '0';
  return (
    <div className="pager">
      <span className="muted" aria-live="polite">
        {range} of {formatNumber(total)}
      </span>
      <Button
        small
        icon="left"
        aria-label="Previous page"
        disabled={!previous}
        onClick={previous}
      />
      <Button small icon="right" aria-label="Next page" disabled={!next} onClick={next} />
    </div>
  );
}

/** A list from `usePaged`, with its loading and error states and its warnings. */
export function PagedTable<T>({ paged, ...table }: Props<T> & { paged: Paged<T> }) {
  const { query, ...position } = paged;
  return (
    <Loaded query={query}>
      {({ items, total, warnings }) => (
        <>
          <Warnings warnings={warnings} />
          <Table {...table} rows={items} empty={total > 0 ? undefined : table.empty} />
          <Pager {...position} count={items.length} total={total} />
        </>
      )}
    </Loaded>
  );
}

function compare(a: string | number | null, b: string | number | null): number {
  if (a === null || b === null) return Number(b === null) - Number(a === null);
  return typeof a === 'number' && typeof b === 'number' ? a - b : String(a).localeCompare(`${b}`);
}

/** A complete list, sorted by the columns that have a `value`. */
export function LocalTable<T>(props: Omit<Props<T>, 'sorting'> & { rows: readonly T[] }) {
  const [view, setView] = useState({ sort: '', order: 'asc' as Sorting['order'], page: 0 });
  const columns = props.columns.map((each) => ({ ...each, sort: each.value && each.header }));
  const value = columns.find((each) => each.sort === view.sort)?.value;
  const sign = view.order === 'asc' ? 1 : -1;
  const all = value
    ? props.rows.toSorted((a, b) => sign * compare(value(a), value(b)))
    : props.rows;
  const last = Math.max(Math.ceil(all.length / PAGE_SIZE) - 1, 0);
  const page = Math.min(view.page, last);
  const rows = all.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE);
  const sorting: Sorting = { ...view, set: (sort, order) => setView({ sort, order, page: 0 }) };
  return (
    <>
      <Table {...props} columns={columns} rows={rows} sorting={sorting} />
      <Pager
        start={page * PAGE_SIZE}
        count={rows.length}
        total={all.length}
        previous={page > 0 ? () => setView({ ...view, page: page - 1 }) : undefined}
        next={page < last ? () => setView({ ...view, page: page + 1 }) : undefined}
      />
    </>
  );
}
