// The groups that consume one topic.
import { Empty } from '../../components';
import { useName } from '../../lib/url';
import { GroupTable } from './GroupTable';

export function ConsumersTab() {
  const empty = (
    <Empty icon="group" title="No groups consume this topic">
      A group appears once it is assigned a partition or commits an offset.
    </Empty>
  );
  return <GroupTable params={{ topic: useName() }} empty={empty} />;
}
