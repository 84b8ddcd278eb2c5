// The overview, brokers and navigation, also while nodes die.
import { randomBytes } from 'node:crypto';
import { checkPage, expect, test } from './support/fixtures';
import { field } from './support/locators';

test('the overview shows health, charts and brokers', async ({ page, cluster }) => {
  await cluster.createTopic('overview', { partitions: 3 });
  const response = await page.goto('/');
  expect(response?.headers()['content-security-policy']).toContain("default-src 'none'");
  await expect(page.getByRole('heading', { name: /cluster/ })).toBeVisible();
  await expect(page.getByText('3 of 3', { exact: true })).toBeVisible();
  await expect(page.getByRole('progressbar', { name: /^Disk used/ })).toHaveCount(3);
  await expect(page.getByRole('img', { name: /^Throughput from/ })).toBeVisible();
  await checkPage(page, 'overview');
  await page.getByRole('button', { name: '1 h' }).click();
  await expect(page).toHaveURL(/minutes=60/);
});

test('the overview shows whether backups are on, and their age', async ({ page }) => {
  await page.goto('/');
  const stat = page.locator('.stat', { hasText: 'Backup' });
  await expect(stat).toContainText('Off');
  const json = { store: 'file:///backup', age_ms: 600_000, overdue: true, damaged_objects: 0 };
  await page.route('**/api/v1/cluster/backup', (route) => route.fulfill({ json }));
  await page.reload();
  await expect(stat).toContainText(/10 min ago.*Overdue/);
});

test('the config of another broker can be changed', async ({ page }) => {
  await page.goto('/ui/brokers?q=log.');
  await expect(page.getByRole('table', { name: 'Cluster-wide configs' })).toBeVisible();
  await checkPage(page, 'brokers');
  await page.getByRole('link', { name: 'Broker 2' }).click();
  await expect(page.getByRole('heading', { name: 'Broker 2' })).toBeVisible();
  await page.getByLabel('Search configs').fill('log.retention.ms');
  await expect(page).toHaveURL(/q=log.retention.ms/);
  await page.getByRole('button', { name: 'Edit log.retention.ms' }).click();
  await field(page, 'Value').fill('864000000');
  await page.getByRole('button', { name: 'Save' }).click();
  await expect(page.getByRole('row', { name: /log\.retention\.ms.*10 d.*Broker/ })).toBeVisible();
  await checkPage(page, 'broker');
});

test('a broker shows what occupies its disk', async ({ page, cluster }) => {
  const name = `occupant-${'x'.repeat(100)}`;
  await cluster.createTopic(name);
  const data = randomBytes(500_000).toString('base64');
  await cluster.produce(name, [{ value: { format: 'base64', data } }]);
  await page.goto('/ui/brokers/2');
  await expect(page.getByRole('row', { name: /occupant.*\d KiB/ })).toBeVisible();
  await expect(page.getByRole('region', { name: 'Reclamation' })).toContainText('7 d');
  await checkPage(page, 'broker-space');
});

test('the theme is remembered, and keyboard and phone reach the pages', async ({ page }) => {
  await page.goto('/ui/nowhere');
  await expect(page).toHaveTitle(/^Page not found · /);
  await checkPage(page, 'not-found');
  await page.getByRole('button', { name: 'Dark theme' }).click();
  await page.goto('/ui/topics');
  await expect(page.getByLabel('Search topics')).toBeVisible();
  await expect(page.locator('html')).toHaveCSS('color-scheme', 'dark');
  await page.keyboard.press('Tab');
  await expect(page.getByRole('button', { name: 'Skip to content' })).toBeFocused();
  await page.keyboard.press('/');
  await expect(page.getByLabel('Search topics')).toBeFocused();

  const create = page.getByRole('button', { name: 'Create topic' });
  await create.press('Enter');
  await expect(page.getByLabel('Name', { exact: true })).toBeFocused();
  await page.keyboard.press('Escape');
  await expect(create).toBeFocused();

  await page.setViewportSize({ width: 375, height: 760 });
  await page.getByRole('button', { name: 'Menu' }).click();
  await page.getByRole('link', { name: 'ACLs' }).click();
  await expect(page.getByText('Authorization is off')).toBeVisible();
  await expect(page.getByRole('navigation', { name: 'Main' })).toBeHidden();
});

test('the overview reports a dead broker', async ({ page, cluster }) => {
  await cluster.createTopic('degraded');
  await page.goto('/ui');
  await expect(page.getByText('3 of 3', { exact: true })).toBeVisible();
  await cluster.node(2).kill();
  await expect(page.getByRole('row', { name: /Broker 2 Down/ })).toBeVisible();
  await expect(page.getByRole('heading', { name: /needs attention|critical/ })).toBeVisible();
  await checkPage(page, 'overview-degraded');
  await cluster.node(2).start();
  await expect(page.getByRole('row', { name: /Broker 2 Up/ })).toBeVisible();
});

test('a page keeps its data while its node is dead, and recovers', async ({ page, cluster }) => {
  await cluster.createTopic('outage-before');
  await page.goto('/ui/topics?q=outage');
  await expect(page.getByRole('link', { name: 'outage-before' })).toBeVisible();
  await cluster.node(1).kill();
  await expect(page.getByText('Node 1 is not responding')).toBeVisible();
  await expect(page.getByRole('link', { name: 'outage-before' })).toBeVisible();
  await checkPage(page, 'unreachable');
  await cluster.start();
  await cluster.createTopic('outage-after');
  await expect(page.getByRole('link', { name: 'outage-after' })).toBeVisible();
  await expect(page.getByText('Node 1 is not responding')).toBeHidden();
});

test('a throttled reassignment shows its progress until it ends', async ({ page, cluster }) => {
  const throttle = (rate: string | null) =>
    cluster.api('PATCH', '/cluster/configs', {
      configs: { 'leader.replication.throttled.rate': rate },
    });
  await cluster.createTopic('moving', { replication_factor: 1 });
  for (let count = 0; count < 6; count++) {
    const data = randomBytes(900_000).toString('base64');
    await cluster.produce('moving', [{ value: { format: 'base64', data } }]);
  }
  await throttle('1');
  await page.goto('/ui');
  const finish = async () => {
    try {
      const row = page.getByRole('row', { name: /moving-0/ });
      await expect(row).toContainText(/\d%/);
      await expect(row.getByRole('progressbar')).toBeVisible();
    } finally {
      await throttle(null);
    }
  };
  await Promise.all([
    cluster.cli('topic', 'alter', 'moving', '--replication-factor', '2'),
    finish(),
  ]);
  await expect(page.getByText('No partition is being reassigned')).toBeVisible();
  // With two replicas, it would go offline when a later test stops a broker.
  await cluster.api('DELETE', '/topics/moving');
});
