// Every page and its URL. `lib/url.ts` builds links to them.
import { Link, Navigate, Route, Routes } from 'react-router';
import { Card, Empty, PageHeader } from '../components';
import { links } from '../lib/url';
import { BackupsPage } from '../pages/backups/BackupsPage';
import { BrokerPage } from '../pages/brokers/BrokerPage';
import { BrokersPage } from '../pages/brokers/BrokersPage';
import { ConsumersTab } from '../pages/groups/ConsumersTab';
import { GroupConfigsPage } from '../pages/groups/GroupConfigsPage';
import { GroupPage } from '../pages/groups/GroupPage';
import { GroupsPage } from '../pages/groups/GroupsPage';
import { LinksPage } from '../pages/links/LinksPage';
import { LoadPage } from '../pages/load/LoadPage';
import { PartitionLoadPage } from '../pages/load/PartitionLoadPage';
import { OverviewPage } from '../pages/overview/OverviewPage';
import { QuotasPage } from '../pages/quotas/QuotasPage';
import { ReassignmentsPage } from '../pages/reassignments/ReassignmentsPage';
import { RecordsTab } from '../pages/records/RecordsTab';
import { SubjectPage } from '../pages/schemas/SubjectPage';
import { SubjectsPage } from '../pages/schemas/SubjectsPage';
import { AclsPage } from '../pages/security/AclsPage';
import { UsersPage } from '../pages/security/UsersPage';
import { PartitionsTab } from '../pages/topics/PartitionsTab';
import { ConfigsTab, TopicPage } from '../pages/topics/TopicPage';
import { TopicsPage } from '../pages/topics/TopicsPage';
import { TransactionsPage } from '../pages/transactions/TransactionsPage';
import { Layout } from './Layout';

function NotFound() {
  return (
    <>
      <PageHeader title="Page not found" />
      <Card>
        <Empty title="The console has no page at this address" icon="search">
          <Link to={links.overview}>Go to the overview</Link>
        </Empty>
      </Card>
    </>
  );
}

export function AppRoutes() {
  return (
    <Routes>
      <Route path="/ui" element={<Layout />}>
        <Route index element={<OverviewPage />} />
        <Route path="brokers" element={<BrokersPage />} />
        <Route path="brokers/:id" element={<BrokerPage />} />
        <Route path="topics" element={<TopicsPage />} />
        <Route path="topics/:topic" element={<TopicPage />}>
          <Route index element={<Navigate to="records" replace />} />
          <Route path="records" element={<RecordsTab />} />
          <Route path="partitions" element={<PartitionsTab />} />
          <Route path="consumers" element={<ConsumersTab />} />
          <Route path="configs" element={<ConfigsTab />} />
        </Route>
        <Route path="groups" element={<GroupsPage />} />
        <Route path="groups/:id" element={<GroupPage />} />
        <Route path="groups/:id/configs" element={<GroupConfigsPage />} />
        <Route path="load" element={<LoadPage />} />
        <Route path="load/:topic/:partition" element={<PartitionLoadPage />} />
        <Route path="schemas" element={<SubjectsPage />} />
        <Route path="schemas/:subject" element={<SubjectPage />} />
        <Route path="transactions" element={<TransactionsPage />} />
        <Route path="links" element={<LinksPage />} />
        <Route path="reassignments" element={<ReassignmentsPage />} />
        <Route path="backups" element={<BackupsPage />} />
        <Route path="quotas" element={<QuotasPage />} />
        <Route path="users" element={<UsersPage />} />
        <Route path="acls" element={<AclsPage />} />
        <Route path="login" element={<Navigate to={links.overview} replace />} />
        <Route path="*" element={<NotFound />} />
      </Route>
      <Route path="*" element={<Navigate to={links.overview} replace />} />
    </Routes>
  );
}
