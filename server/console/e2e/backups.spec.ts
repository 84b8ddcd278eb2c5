// Restore points, topic restores, the remote tier, and the ACLs that these and other incident actions need.
import type * as Api from '../src/api/types';
import { ADMIN } from './support/cluster';
import { checkPage, expect, test as base } from './support/fixtures';
import { button, field, link, logIn, rows } from './support/locators';

const test = base.extend({ cluster: ({ secured }, run) => run(secured) });

const record = (data: string) => [{ value: { format: 'text', data } } as const];

test('a deleted topic is restored from a chosen point', async ({ page, cluster }) => {
  const points = [];
  await cluster.createTopic('ledger');
  await cluster.createTopic('kept', { partitions: 2 });
  await page.goto('/ui/backups');
  await logIn(page, ADMIN);
  for (const data of ['first', 'second']) {
    await cluster.produce('ledger', record(data));
    await expect(page.locator('.loading')).toHaveCount(0);
    const written = page.waitForResponse((response) => response.status() === 201);
    await button(page, 'Back up now').click();
    const { id } = (await (await written).json()) as { id: number };
    const cell = page.getByRole('cell', { name: String(id), exact: true });
    points.push(rows(page, 'Restore points').filter({ has: cell }));
    await expect(cell).toBeVisible();
  }
  await cluster.api('DELETE', '/topics/ledger');
  await cluster.createTopic('later');

  await button(page, 'Restore topic').click();
  await field(page, 'Topic').fill('never-existed');
  await button(page, 'Restore').click();
  await expect(page.getByRole('dialog').getByRole('alert')).toContainText('never-existed');
  await field(page, 'Topic').fill('ledger');
  await field(page, 'As of').fill('2001-01-01T00:00');
  await expect(page.getByText('The topics cannot be listed')).toContainText('no restore point');
  await button(page, 'Restore').click();
  await expect(page.getByRole('dialog').getByRole('alert')).toContainText('no restore point');
  await field(page, 'As of').fill('');
  await field(page, 'Restore as').fill('held');
  await checkPage(page, 'restore');
  await button(page, 'Restore').click();
  await expect(rows(page, 'Restores')).toHaveText([/held/]);
  await checkPage(page, 'backups');
  await button(page, 'Cancel the restore of held').click();
  await button(page, 'Discard the copy').click();
  await expect(page.getByRole('alert')).toContainText('held was not restored');

  await points[0]?.getByRole('button').click();
  const listed = page.getByRole('group', { name: 'Topics of the point' }).getByRole('button');
  await expect(listed).toHaveText(['ledger Deleted 1 partition', 'kept 2 partitions']);
  await listed.last().click();
  await expect(field(page, 'Restore as')).toHaveAccessibleDescription(/kept exists/);
  await checkPage(page, 'restore-point');
  await field(page, 'Topic').fill('LED');
  await expect(listed).toHaveCount(1);
  await listed.click();
  await button(page, 'Restore').click();
  await link(page, 'ledger').click();
  await expect(rows(page, 'Records')).toHaveText([/first/]);

  const { user, password } = await cluster.createUser('restorer');
  await cluster.allow(user, 'alter', 'cluster', 'kafka-cluster');
  await cluster.allow(user, 'read', 'topic', 'kept');
  const headers = { Authorization: `Basic ${btoa(`${user}:${password}`)}` };
  const response = await page.request.get('/api/v1/cluster/backup/topics', { headers });
  const { topics } = (await response.json()) as Api.PointTopics;
  expect(topics).toMatchObject([{ name: 'kept', partitions: 2, exists: true }]);
  await cluster.api('DELETE', `/users/${user}`);
  for (const topic of ['ledger', 'kept', 'later']) await cluster.api('DELETE', `/topics/${topic}`);
});

test('a tiered topic shows its local and remote sizes', async ({ page, cluster }) => {
  const configs = { 'remote.storage.enable': 'true', 'local.retention.ms': '1' };
  await cluster.createTopic('tiered', { configs });
  await cluster.produce('tiered', record('old'));
  await cluster.api('POST', '/cluster/backup/points');
  await page.goto('/ui/topics/tiered/partitions');
  await logIn(page, ADMIN);
  await expect(page.locator('.page-header')).toContainText(/B local.*[1-9]\d* B remote/);
  await expect(rows(page, 'Partitions').getByRole('cell').nth(6)).toHaveText(/[1-9]\d* B/);
  await cluster.api('DELETE', '/topics/tiered');
});

test('each action needs the ACL of its Kafka request', async ({ page, cluster }) => {
  const viewer = { user: 'viewer', password: 'viewer-password-1' };
  await cluster.api('PUT', '/users/viewer', { password: viewer.password });
  await cluster.api('PATCH', '/groups/jobs/configs', {
    configs: { 'share.delivery.count.limit': '3' },
  });
  await cluster.createTopic('viewed');
  const resources = { cluster: 'kafka-cluster', group: 'jobs', topic: 'viewed' };
  for (const [resource_type, resource_name] of Object.entries(resources)) {
    for (const operation of ['describe', 'describe_configs']) {
      const acl = { principal: 'User:viewer', host: '*', pattern: 'literal', permission: 'allow' };
      await cluster.api('POST', '/acls', { ...acl, resource_type, resource_name, operation });
    }
  }
  await page.goto('/ui');
  await logIn(page, viewer);
  await expect(button(page, 'Log out')).toBeVisible();
  for (const [url, action, permission] of [
    ['backups', 'Back up now', 'Alter permission on the cluster'],
    ['backups', 'Restore topic', 'Alter permission on the cluster'],
    ['links', 'Create link', 'Alter permission on the cluster'],
    ['quotas', 'Set quota', 'AlterConfigs permission on the cluster'],
    ['topics/viewed/partitions', 'Reassign partition 0', 'Alter permission on the cluster'],
    ['groups/jobs/configs', 'Edit share.delivery.count.limit', 'AlterConfigs permission on group'],
  ] as const) {
    await page.goto(`/ui/${url}`);
    await expect(button(page, action)).toBeDisabled();
    await expect(button(page, action)).toHaveAttribute('title', new RegExp(permission));
  }

  const headers = { Authorization: `Basic ${btoa(`${viewer.user}:${viewer.password}`)}` };
  for (const [method, path, data] of [
    ['GET', 'cluster/backup/points'],
    ['GET', 'cluster/backup/topics'],
    ['POST', 'cluster/backup/points'],
    ['POST', 'cluster/backup/restores', { topic: 'viewed', new_name: 'copy' }],
    ['DELETE', 'cluster/backup/restores/copy'],
    ['POST', 'cluster/links', { name: 'l', source: cluster.node(2).kafka }],
    ['PATCH', 'cluster/links/l', { action: 'failover' }],
    ['DELETE', 'cluster/links/l'],
    ['PATCH', 'quotas', { entity: { user: null }, limits: { producer_byte_rate: 1 } }],
    ['PUT', 'reassignments/viewed/0', { replicas: [1] }],
    ['DELETE', 'reassignments/viewed/0'],
    ['PATCH', 'groups/jobs/configs', { configs: { 'share.delivery.count.limit': '4' } }],
    ['POST', 'groups/jobs/redrive', { from: 'viewed' }],
  ] as const) {
    const response = await page.request.fetch(`/api/v1/${path}`, { method, headers, data });
    expect.soft(response.status(), `${method} ${path}: ${await response.text()}`).toBe(403);
  }
  await cluster.api('DELETE', '/topics/viewed');
  await cluster.api('DELETE', '/users/viewer');
});
