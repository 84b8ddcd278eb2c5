// The first page of a user who may not describe the cluster: its topics and consumer groups.
import { Link } from 'react-router';
import { useApi } from '../../api/hooks';
import { useAllows } from '../../api/permissions';
import { useSession } from '../../api/session';
import type { GroupSummary, Page } from '../../api/types';
import { Card, Empty, Name, PagedTable } from '../../components';
import { links } from '../../lib/url';
import { GroupTable } from '../groups/GroupTable';
import { TOPIC_COLUMNS, useTopics } from '../topics/topicList';

/** Sizes need Describe on the cluster. */
const COLUMNS = TOPIC_COLUMNS.filter(({ header }) =>
  ['Name', 'Partitions', 'Records'].includes(header),
);

function NoAccess() {
  const { principal, authenticated, groups } = useSession();
  return (
    <Card>
      <Empty icon="lock" title="You have no access to topics or consumer groups">
        {!authenticated && (
          <p>
            <Link to={links.login}>Log in</Link> to see yours.
          </p>
        )}
        An administrator can grant access with an ACL for <Name text={principal ?? ''} />
        {groups.length > 0 && ' or one of your groups'}. This page then updates.
      </Empty>
    </Card>
  );
}

function Resources() {
  const topics = useTopics({}, 'topics_');
  return (
    <>
      <Card title="Your topics" flush>
        <PagedTable
          paged={topics}
          label="Topics"
          columns={COLUMNS}
          rowKey={({ name }) => name}
          empty={<Empty icon="topic" title="No topics that you may describe" />}
        />
      </Card>
      <GroupTable
        title="Your consumer groups"
        params={{}}
        empty={<Empty icon="group" title="No groups that you may describe" />}
      />
    </>
  );
}

function WithoutTopics() {
  const { data, errorUpdateCount } = useApi<Page<GroupSummary>>('/groups', { limit: 1 });
  if (!data && errorUpdateCount === 0) return null;
  return data?.total === 0 && data.warnings.length === 0 ? <NoAccess /> : <Resources />;
}

export function OwnOverview() {
  return useAllows(['describe', 'topic']) === false ? <WithoutTopics /> : <Resources />;
}
