// The console says where a user is: which cluster, which time zone, and what its ACLs open.
import type { Page } from '@playwright/test';
import type * as Api from '../src/api/types';
import { ADMIN, NAME } from './support/cluster';
import { checkPage, expect, test as base } from './support/fixtures';
import { button, field, link, logIn, rows } from './support/locators';
import { withSource } from './support/node';
import { token } from './support/oauth';

const test = base.extend({ cluster: ({ secured }, run) => run(secured) });

const clusterName = (page: Page) => page.getByRole('group', { name: 'Cluster', exact: true });
const sections = (page: Page) => page.getByRole('navigation', { name: 'Main' }).getByRole('link');
const tabs = (page: Page) => page.getByRole('navigation', { name: 'Topic' }).getByRole('link');

base('a cluster without a name shows its id', async ({ page, cluster }) => {
  const { cluster_id } = await cluster.api<Api.Cluster>('GET', '/cluster');
  await page.goto('/ui/topics');
  await expect(clusterName(page)).toHaveText(cluster_id);
  await expect(page).toHaveTitle(`Topics · ${cluster_id} · jangbu`);
  await checkPage(page, 'unnamed');
});

test('the login, every page and every dialog name the cluster', async ({ page, cluster }) => {
  const { cluster_id } = await cluster.api<Api.Cluster>('GET', '/cluster');
  await page.goto('/ui');
  await expect(clusterName(page)).toHaveText(NAME + cluster_id);
  await expect(page).toHaveTitle(`Log in · ${NAME} · jangbu`);
  await logIn(page, ADMIN);
  await expect(sections(page)).toHaveCount(13);
  for (const section of await sections(page).all()) {
    await section.click();
    await expect(page).toHaveTitle(`${await section.innerText()} · ${NAME} · jangbu`);
    await expect(clusterName(page)).toBeInViewport();
  }
  await page.setViewportSize({ width: 320, height: 600 });
  await expect(clusterName(page)).toBeInViewport({ ratio: 1 });
  await button(page, 'Create ACL').click();
  await expect(page.getByRole('dialog')).toHaveAccessibleDescription(`Cluster ${NAME}`);

  // A tunnel now leads to another cluster.
  await page.route('**/api/v1/session', async (route) => {
    const session = (await (await route.fetch()).json()) as Api.Session;
    await route.fulfill({ json: { ...session, cluster_name: null, cluster_id: 'other' } });
  });
  await expect(clusterName(page)).toHaveText('other');
  await expect(page.getByRole('dialog')).toBeHidden();
  await page.unrouteAll({ behavior: 'wait' });
});

base.describe(() => {
  base.use({ timezoneId: 'America/St_Johns' });

  base('a time has the offset that applied then', async ({ page, cluster }) => {
    await cluster.createTopic('seasons', { configs: { 'retention.ms': '-1' } });
    const times = ['2025-01-15T12:00:00Z', '2025-07-15T12:00:00Z'];
    await cluster.produce(
      'seasons',
      times.map((time) => ({ timestamp: Date.parse(time) })),
    );
    await page.goto('/ui/topics/seasons/records?from=earliest');
    const shown = page.locator('td.record-time');
    const summer = '2025-07-15 09:30:00.000 UTC-02:30';
    await expect(shown).toHaveText(['2025-01-15 08:30:00.000 UTC-03:30', summer]);
    expect(await shown.first().evaluate((it) => it.scrollWidth - it.clientWidth)).toBe(0);
    await field(page, 'Start').selectOption('From time');
    const input = field(page, 'Local time');
    await input.fill('2025-01-01T00:00');
    await expect(input).toHaveAccessibleDescription('UTC-03:30');
    await input.fill('2025-07-15T09:30');
    await expect(input).toHaveAccessibleDescription('UTC-02:30');
    await button(page, 'Go').click();
    await expect(shown).toHaveText([summer]);
    await checkPage(page, 'zone');
    await button(page, 'Search').click();
    await expect(field(page, 'Until')).toHaveAccessibleDescription(/^UTC-0[23]:30$/);
    await checkPage(page, 'zone-search');
    await link(page, 'Overview').click();
    await expect(page.locator('.chart-x span').first()).toHaveText(/^[\d:]{8} UTC-0[23]:30$/);
    await page.getByRole('img', { name: /^Throughput/ }).hover();
    await expect(page.locator('.chart-x b')).toContainText(/UTC-0[23]:30/);
    await checkPage(page, 'zone-charts');
    await cluster.api('DELETE', '/topics/seasons');
  });
});

test('a user without cluster rights starts at its own resources, and no link is refused', async ({
  page,
  cluster,
}) => {
  const refused: string[] = [];
  page.on('response', (response) => {
    if (response.status() === 403) refused.push(response.url());
  });
  const login = await cluster.createUser('newcomer');
  const topics = ['own', 'listed', 'foreign'];
  for (const topic of topics) await cluster.createTopic(topic);
  await cluster.commit('own-group', 'own', [0]);
  await cluster.commit('foreign-group', 'own', [0]);
  await page.goto('/ui');
  await logIn(page, login);
  await expect(page.getByRole('main')).toContainText(/You have no access.*User:newcomer/);
  await checkPage(page, 'overview-no-rights');

  await cluster.allow('newcomer', 'read', 'topic', 'own');
  await cluster.allow('newcomer', 'describe', 'topic', 'listed');
  await cluster.allow('newcomer', 'read', 'group', 'own-group');
  await expect(rows(page, 'Topics').getByRole('link')).toHaveText(['listed', 'own']);
  await expect(rows(page, 'Consumer groups')).toHaveText([/own-group/]);
  await checkPage(page, 'overview-restricted');
  await link(page, 'listed').click();
  await expect(page).toHaveURL('/ui/topics/listed/partitions');
  await expect(tabs(page)).toHaveText(['Partitions', 'Consumers']);
  await page.getByRole('link', { name: /^Broker \d/ }).click();
  await expect(page.getByText('Leaders')).toBeVisible();
  await page.goto('/ui/topics/listed/records?record=0');
  await expect(page.getByText('You need the Read permission on topic listed')).toBeVisible();
  await page.goto('/ui/groups/own-group');
  await expect(button(page, 'Delete')).toBeDisabled();
  await expect(link(page, 'Configs')).toBeHidden();

  const open = ['Overview', 'Brokers', 'Topics', 'Consumer groups', 'Schemas', 'Transactions'];
  await expect(sections(page)).toHaveText(open);
  for (const name of open) {
    await sections(page).filter({ hasText: name }).click();
    await expect(page.getByRole('heading', { level: 1 })).toHaveText(name);
    await expect(page.locator('.loading')).toHaveCount(0);
    await expect(page.getByRole('alert')).toHaveCount(0);
  }
  expect(refused).toEqual([]);

  await cluster.allow('newcomer', 'describe', 'cluster', 'kafka-cluster');
  await link(page, 'Backups').click();
  await expect(page.getByText('Restore points are not shown')).toBeVisible();
  expect(refused).toEqual([]);
  for (const topic of topics) await cluster.api('DELETE', `/topics/${topic}`);
  await cluster.api('DELETE', '/users/newcomer');
});

test('a mirror is marked, and offers writes only after its promotion', async ({
  page,
  cluster,
}) => {
  const login = await cluster.createUser('tenant');
  await cluster.allow('tenant', 'all', 'topic', 'copied');
  await withSource(async (source, cli) => {
    cli(['produce', 'copied'], 'a\n');
    await cluster.api('POST', '/cluster/links', { name: 'dr', source, skip_schemas: true });
    await page.goto('/ui/topics');
    await logIn(page, login);
    await expect(rows(page, 'Topics')).toHaveText([/copiedMirror/]);
    await link(page, 'copied').click();
    await expect(rows(page, 'Records')).toHaveCount(1);
    await expect(page.locator('.page-header')).toContainText('Mirror');
    await expect(page.getByText('until its cluster link is promoted')).toBeVisible();
    await expect(button(page, 'Produce')).toBeHidden();
    await checkPage(page, 'mirror');
    const { mirror } = await cluster.api<Api.TopicSummary>('GET', '/topics/copied');
    expect(mirror).toEqual({ link: 'dr', state: 'mirroring' });
    await link(page, 'Partitions').click();
    await expect(rows(page, 'Partitions')).not.toHaveCount(0);
    await expect(button(page, 'Add partitions')).toBeHidden();
    await link(page, 'Configs').click();
    await expect(button(page, 'Edit min.insync.replicas')).toBeEnabled();
    await expect(button(page, 'Edit retention.ms')).toBeHidden();
    await cluster.api('PATCH', '/cluster/links/dr', { action: 'pause' });
    await expect(page.locator('.page-header')).toContainText('Mirror, paused');
    await cluster.api('PATCH', '/cluster/links/dr', { action: 'resume' });

    await cluster.api('PATCH', '/cluster/links/dr', { action: 'promote' });
    await expect(button(page, 'Edit retention.ms')).toBeEnabled();
    await expect(page.locator('.page-header')).not.toContainText('Mirror');
    await link(page, 'Records').click();
    await expect(button(page, 'Produce')).toBeEnabled();
    await cluster.api('DELETE', '/cluster/links/dr');
  });
  await cluster.api('DELETE', '/topics/copied');
  await cluster.api('DELETE', '/users/tenant');
});

test('a user sees its groups, and the topics that they open', async ({ page, cluster }) => {
  await cluster.createTopic('payroll');
  await cluster.api('POST', '/acls', {
    principal: 'Group:<b>finance</b>',
    host: '*',
    resource_type: 'topic',
    resource_name: 'payroll',
    pattern: 'literal',
    operation: 'read',
    permission: 'allow',
  });
  const groups = ['<b>finance</b>', 'all-staff-of-the-european-subsidiaries'];
  await page.goto('/ui');
  await button(page, 'OAuth token').click();
  await field(page, 'Token').fill(token('erin', { groups }));
  await button(page, 'Log in').click();
  await expect(page.getByRole('list', { name: 'Your groups' }).getByRole('listitem')).toHaveText(
    groups,
  );
  await expect(rows(page, 'Topics').getByRole('link')).toHaveText(['payroll']);
  await checkPage(page, 'groups-of-user');
  await cluster.api('DELETE', '/topics/payroll');
});
