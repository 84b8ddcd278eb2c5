// All consumer groups.
import { Empty, PageHeader, SearchBox } from '../../components';
import { useUrlState } from '../../lib/url';
import { GroupTable } from './GroupTable';

export function GroupsPage() {
  const [q, setQ] = useUrlState('q');
  const empty = q ? (
    <Empty icon="search" title="No groups match" />
  ) : (
    <Empty icon="group" title="No consumer groups">
      A group appears once a consumer joins it or commits an offset.
    </Empty>
  );
  return (
    <>
      <PageHeader title="Consumer groups" />
      <div className="toolbar">
        <SearchBox label="Search groups" value={q} onChange={setQ} />
      </div>
      <GroupTable params={{ q: q.trim() || null }} empty={empty} />
    </>
  );
}
