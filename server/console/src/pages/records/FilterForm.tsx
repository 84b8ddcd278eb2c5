// The CEL filter of a tail or a search, which is kept in the URL.
import { useRef } from 'react';
import { Button, Field, TimeInput } from '../../components';
import { useDraft } from '../../lib/draft';
import { fromLocalInput, toLocalInput } from '../../lib/time';
import { useUrlParams } from '../../lib/url';

const EXAMPLES = [
  'value.status == "failed"',
  'value.total > 100 && has(value.coupon)',
  'value.items.exists(i, i.sku == "tea")',
  'value.contains("timeout")',
  'key.startsWith("eu-")',
  'timestamp > "2026-01-31"',
  'headers["source"] == "web"',
  'value == null',
];

interface Props {
  submit: string;
  /** Adds the time range of a search, which needs that or a filter. */
  isSearch?: boolean;
  /** Called if the form is submitted unchanged. */
  onRepeat: () => void;
}

export function FilterForm({ submit, isSearch, onRepeat }: Props) {
  const [params, update] = useUrlParams();
  const input = useRef<HTMLInputElement>(null);
  const applied = {
    where: params.get('where') ?? '',
    since: toLocalInput(params.get('since')),
    until: toLocalInput(params.get('until')),
  };
  const [draft, edit] = useDraft(applied);
  const apply = () => {
    const { since, until } = draft;
    const where = draft.where.trim();
    if (JSON.stringify({ where, since, until }) === JSON.stringify(applied)) onRepeat();
    else {
      const range = { since: fromLocalInput(since), until: fromLocalInput(until) };
      update({ where: where || null, ...range }, { push: true });
    }
  };
  const time = (name: 'since' | 'until', label: string) => (
    <Field label={label}>
      <TimeInput value={draft[name]} onChange={(event) => edit({ [name]: event.target.value })} />
    </Field>
  );
  return (
    <>
      <form
        className="records-form"
        onSubmit={(event) => {
          event.preventDefault();
          apply();
        }}
      >
        <Field label="Filter">
          <input
            ref={input}
            className="mono"
            placeholder="A CEL expression, such as value.id == 7"
            required={isSearch && !draft.since && !draft.until}
            spellCheck={false}
            autoCapitalize="none"
            value={draft.where}
            onChange={(event) => edit({ where: event.target.value })}
          />
        </Field>
        {isSearch && time('since', 'From')}
        {isSearch && time('until', 'Until')}
        <Button type="submit" icon={isSearch ? 'search' : 'filter'}>
          {submit}
        </Button>
      </form>
      <details className="filter-help">
        <summary>Filter examples</summary>
        <p className="muted">
          A filter is a CEL expression over <code>key</code> and <code>value</code> (decoded),{' '}
          <code>key_text</code>, <code>value_text</code>, <code>headers</code>,{' '}
          <code>timestamp</code>, <code>partition</code> and <code>offset</code>. A record without
          the field does not match. Write <code>value["a-b"]</code> for a name with a hyphen. In a
          filter, a time without a zone is in UTC.
        </p>
        <div className="row">
          {EXAMPLES.map((where) => (
            <Button
              key={where}
              small
              onClick={() => {
                edit({ where });
                input.current?.focus();
              }}
            >
              {where}
            </Button>
          ))}
        </div>
      </details>
    </>
  );
}
