import { Card, PageHeader } from '../../components';
import { ConfigEditor } from '../configs/ConfigEditor';
import { BalanceCard } from './BalanceCard';
import { BrokerTable } from './BrokerTable';

export function BrokersPage() {
  return (
    <>
      <PageHeader title="Brokers" />
      <Card flush>
        <BrokerTable />
      </Card>
      <BalanceCard />
      <ConfigEditor title="Cluster-wide configs" url="/cluster/configs" level="cluster" />
    </>
  );
}
