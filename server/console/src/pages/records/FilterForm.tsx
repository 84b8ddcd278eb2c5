// The CEL filter of a tail or a search, which is kept in the URL.
import { useRef, useState } from 'react';
import { Button, Field } from '../../components';
import { useUrlParams } from '../../lib/url';
import { fromLocalInput, toLocalInput } from './format/time';

const EXAMPLES = [
  'value.status == "failed"',
  'value.total > 100 && has(value.coupon)',
  'value.items.exists(i, i.sku == "tea")',
  'value_text.contains("timeout")',
  'key_text.matches("^user-[0-9]+$")',
  'headers["source"] == "web"',
  'value == null',
];

interface Props {
  submit: string;
  /** Adds the time range of a search, and requires a filter. */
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
  const source = JSON.stringify(applied);
  const [draft, setDraft] = useState({ source, ...applied });
  if (draft.source !== source) setDraft({ source, ...applied });
  const apply = () => {
    const { since, until } = draft;
    const where = draft.where.trim();
    if (JSON.stringify({ where, since, until }) === source) onRepeat();
    else {
      const range = { since: fromLocalInput(since), until: fromLocalInput(until) };
      update({ where: where || null, ...range }, { push: true });
    }
  };
  const time = (name: 'since' | 'until', label: string) => (
    <Field label={label}>
      <input
        type="datetime-local"
        step={1}
        value={draft[name]}
        onChange={(event) => setDraft({ ...draft, [name]: event.target.value })}
      />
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
            required={isSearch}
            spellCheck={false}
            autoCapitalize="none"
            value={draft.where}
            onChange={(event) => setDraft({ ...draft, where: event.target.value })}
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
          the field does not match.
        </p>
        <div className="row">
          {EXAMPLES.map((where) => (
            <Button
              key={where}
              small
              onClick={() => {
                setDraft({ ...draft, where });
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
