import { useState, type ChangeEvent } from 'react';
import { api } from '../../api/client';
import type { LinkChanged, NewLink } from '../../api/types';
import { Checkbox, Field, FormDialog } from '../../components';
import { useObstacles } from './useObstacles';

interface Props {
  onCreated: (warnings: string[]) => void;
  onClose: () => void;
}

export function CreateLink({ onCreated, onClose }: Props) {
  const [texts, setTexts] = useState({ name: '', source: '', credentials: '', topics: '' });
  const [skipSchemas, setSkipSchemas] = useState(false);
  const { attempt, list } = useObstacles();
  const control = (key: keyof typeof texts) => ({
    value: texts[key],
    autoComplete: 'off',
    spellCheck: false,
    onChange: (event: ChangeEvent<HTMLInputElement>) =>
      setTexts({ ...texts, [key]: event.target.value }),
  });
  const listOf = (text: string) => text.split(/[\s,]+/).filter(Boolean);
  const body: NewLink = {
    name: texts.name.trim(),
    source: listOf(texts.source).join(','),
    credentials: texts.credentials.trim(),
    topics: listOf(texts.topics),
    skip_schemas: skipSchemas,
  };
  return (
    <FormDialog
      title="Create link"
      submit="Create"
      success="Created the link"
      action={() => attempt((waive) => api.post<LinkChanged>('/cluster/links', { ...body, waive }))}
      onSuccess={({ warnings }) => onCreated(warnings)}
      onClose={onClose}
    >
      <Field label="Name">
        <input required {...control('name')} />
      </Field>
      <Field label="Source" hint="Its bootstrap brokers, as HOST:PORT.">
        <input required {...control('source')} />
      </Field>
      <Field label="Credentials" hint="The name of a file in each node's --link-credentials-dir.">
        <input {...control('credentials')} />
      </Field>
      <Field label="Topics" hint="Names, in which * stands for any text. By default, all.">
        <input {...control('topics')} />
      </Field>
      <Checkbox label="Leave out the schemas" value={skipSchemas} onChange={setSkipSchemas} />
      {list}
    </FormDialog>
  );
}
