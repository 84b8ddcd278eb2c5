// A group can have configs before it has members.
import { path } from '../../api/client';
import { PageHeader } from '../../components';
import { links, useName } from '../../lib/url';
import { ConfigEditor } from '../configs/ConfigEditor';

export function GroupConfigsPage() {
  const id = useName();
  return (
    <>
      <PageHeader title={id} parent={{ label: 'Group', to: links.group(id) }} />
      <ConfigEditor title="Configs" url={path`/groups/${id}/configs`} name={id} level="group" />
    </>
  );
}
