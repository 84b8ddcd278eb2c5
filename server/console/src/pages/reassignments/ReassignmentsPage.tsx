import { PageHeader } from '../../components';
import { ReassignmentsCard } from './ReassignmentsCard';

export function ReassignmentsPage() {
  return (
    <>
      <PageHeader
        title="Reassignments"
        description={
          <>
            Move one partition from its topic&apos;s Partitions tab, or many with{' '}
            <code>jangbu cluster rebalance</code>.
          </>
        }
      />
      <ReassignmentsCard />
    </>
  );
}
