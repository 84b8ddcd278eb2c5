// The header and tabs of one topic.
import { useState } from 'react';
import { Outlet, useNavigate, useOutletContext } from 'react-router';
import { api, path } from '../../api/client';
import { currentData, useApi } from '../../api/hooks';
import { useAllows } from '../../api/permissions';
import { useSession } from '../../api/session';
import type { TopicSummary } from '../../api/types';
import { ConfirmByName, GuardedButton, Loaded, PageHeader, Tabs } from '../../components';
import { formatBytes, formatLabel, plural } from '../../lib/format';
import { links, useName } from '../../lib/url';
import { ConfigEditor } from '../configs/ConfigEditor';
import { MirrorNotice } from './MirrorNotice';
import { TableCard } from './TableCard';
import { TopicBadges } from './TopicBadges';
import { TrimDialog } from './TrimDialog';

const TABS = ['records', 'partitions', 'consumers', 'configs'] as const;

function Summary({ topic }: { topic: TopicSummary }) {
  const facts = [
    plural(topic.partitions, 'partition'),
    `replication factor ${topic.replication_factor}`,
    topic.records !== null && plural(topic.records, 'record'),
    topic.size_bytes !== null &&
      formatBytes(topic.size_bytes) + (topic.remote_bytes ? ' local' : ''),
    Boolean(topic.remote_bytes) && `${formatBytes(topic.remote_bytes)} remote`,
    topic.cleanup_policy && `cleanup: ${topic.cleanup_policy}`,
  ];
  return facts.map(
    (fact, index) =>
      fact && (
        <span key={index} className="fact">
          {fact}
        </span>
      ),
  );
}

export function ConfigsTab() {
  const { name, id } = useOutletContext<TopicSummary>();
  const url = path`/topics/${name}/configs`;
  return <ConfigEditor title="Configs" url={url} name={name} topicId={id} level="topic" />;
}

function DeleteDialog({ topic, onClose }: { topic: TopicSummary; onClose: () => void }) {
  const navigate = useNavigate();
  return (
    <ConfirmByName
      title="Delete topic"
      name={topic.name}
      submit="Delete"
      success={`Deleted ${topic.name}`}
      action={() => api.delete(path`/topics/${topic.name}`, { expected_topic_id: topic.id })}
      onSuccess={() => void navigate(links.topics)}
      onClose={onClose}
    >
      <p>This deletes all records of the topic on every broker. It cannot be undone.</p>
      <p className="muted">
        <Summary topic={topic} />
      </p>
      {topic.mirror && <p>The source keeps its topic, and the link copies it again.</p>}
    </ConfirmByName>
  );
}

export function TopicPage() {
  const name = useName();
  const { read_only } = useSession();
  // A dialog keeps the topic that it was opened for.
  const [open, setOpen] = useState<{ dialog: 'delete' | 'trim'; topic: TopicSummary } | null>(null);
  const close = () => setOpen(null);
  const query = useApi<TopicSummary>(path`/topics/${name}`);
  const topic = currentData(query);
  const reads = useAllows(['read', 'topic', name]) !== false;
  const writes = useAllows(['write', 'topic', name]) !== false && !topic?.mirror;
  const configs = useAllows(['describe_configs', 'topic', name]) !== false;
  const offered = { records: reads || writes, partitions: true, consumers: true, configs };
  const tabs = TABS.filter((tab) => offered[tab]).map((tab) => ({
    label: formatLabel(tab),
    to: links.topic(name, tab),
  }));
  return (
    <>
      <PageHeader
        title={name}
        parent={{ label: 'Topics', to: links.topics }}
        badges={topic && <TopicBadges topic={topic} />}
        description={topic && <Summary topic={topic} />}
        actions={
          topic &&
          !topic.internal &&
          !read_only && (
            <>
              {!topic.mirror && topic.cleanup_policy !== 'compact' && (
                <GuardedButton
                  needs={['delete', 'topic', name]}
                  onClick={() => setOpen({ dialog: 'trim', topic })}
                >
                  Trim
                </GuardedButton>
              )}
              <GuardedButton
                needs={['delete', 'topic', name]}
                icon="trash"
                onClick={() => setOpen({ dialog: 'delete', topic })}
              >
                Delete topic
              </GuardedButton>
            </>
          )
        }
      />
      <Loaded query={query}>
        {(data) => (
          <>
            {data.mirror && <MirrorNotice mirror={data.mirror} />}
            <TableCard topic={data.name} />
            <Tabs label="Topic" tabs={tabs} />
            <Outlet key={data.id} context={data} />
          </>
        )}
      </Loaded>
      {open?.dialog === 'delete' && <DeleteDialog topic={open.topic} onClose={close} />}
      {open?.dialog === 'trim' && <TrimDialog topic={open.topic} onClose={close} />}
    </>
  );
}
