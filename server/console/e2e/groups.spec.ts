// Consumer groups: lag, members, resetting offsets and deletion.
import type { Page } from '@playwright/test';
import type { Cluster as Described, Group } from '../src/api/types';
import type { Cluster } from './support/cluster';
import { checkPage, confirmByName, expect, test } from './support/fixtures';
import { button, field, localTime, rows } from './support/locators';

const START_MS = Math.floor(Date.now() / 1000) * 1000 - 3_600_000;

const totalLag = (page: Page) => page.locator('.stat-value').first();

/** Two partitions of ten records, a second apart, of which `group` has consumed three and eight. */
async function seed(cluster: Cluster, topic: string, group: string) {
  await cluster.createTopic(topic, { partitions: 2 });
  const value = { format: 'text', data: 'x' } as const;
  await cluster.produce(
    topic,
    Array.from({ length: 20 }, (_, at) => ({
      partition: at % 2,
      timestamp: START_MS + (at >> 1) * 1000,
      value,
    })),
  );
  await cluster.commit(group, topic, [3, 8]);
}

test('a group shows its lag, and is reset after a preview', async ({ page, cluster }) => {
  await seed(cluster, 'invoices', 'billing');
  await page.goto('/ui/groups');
  await page.getByLabel('Search groups').fill('BILL');
  await expect(rows(page, 'Consumer groups')).toHaveText([/billing.*Empty.*invoices.*9$/]);
  await checkPage(page, 'groups');
  await page.getByRole('link', { name: 'billing' }).click();
  await expect(totalLag(page)).toHaveText('9');
  await expect(page.locator('td .lag')).toHaveText(['7', '2']);

  await page.getByRole('button', { name: 'Reset offsets' }).click();
  await expect(rows(page, 'Preview')).toHaveText([/Rewinds 3/, /Rewinds 8/]);
  await field(page, 'Reset to').selectOption('shift');
  await field(page, 'Shift by').fill('-2');
  await expect(rows(page, 'Preview')).toHaveText([/Rewinds 2/, /Rewinds 2/]);
  await page.getByLabel('Reset to').selectOption('offset');
  await page.getByLabel('Offset', { exact: true }).fill('5');
  await expect(rows(page, 'Preview')).toHaveText([/Skips 2/, /Rewinds 3/]);
  await checkPage(page, 'group-reset');
  await expect.poll(async () => (await cluster.api<Group>('GET', '/groups/billing')).lag).toBe(9);
  await confirmByName(page, 'billing');
  await expect(totalLag(page)).toHaveText('10');

  await page.goto(`${cluster.readOnlyUrl}/ui/groups/billing`);
  await expect(totalLag(page)).toHaveText('10');
  await expect(page.getByRole('button', { name: /Reset|Delete/ })).toHaveCount(0);
});

test('a reset commits the previewed offsets, or the latest ones', async ({ page, cluster }) => {
  await seed(cluster, 'refunds', 'audit');
  const committed = async () =>
    (await cluster.api<Group>('GET', '/groups/audit')).offsets.map((each) => each.committed);
  await page.goto('/ui/groups/audit');
  await button(page, 'Reset offsets').click();
  await field(page, 'Topic').selectOption('refunds');
  await field(page, 'Partition').selectOption('1');
  await field(page, 'Reset to').selectOption('timestamp');
  await field(page, 'Local time').fill(localTime(START_MS + 4000));
  await expect(rows(page, 'Preview')).toHaveText([/refunds-1.*Rewinds 4/]);
  await confirmByName(page, 'audit');
  await expect(page.getByRole('dialog')).toBeHidden();
  expect(await committed()).toEqual([3, 4]);

  await button(page, 'Reset offsets').click();
  await field(page, 'Reset to').selectOption('latest');
  await expect(rows(page, 'Preview')).toHaveText([/Skips 7/, /Skips 6/]);
  await cluster.produce('refunds', [{ partition: 0 }]);
  await confirmByName(page, 'audit');
  await expect(page.getByRole('dialog')).toBeHidden();
  expect(await committed()).toEqual([11, 10]);
});

test('a group with a member shows it and its trend, and cannot be reset', async ({
  page,
  cluster,
}) => {
  await seed(cluster, 'shipments', 'shipping');
  await cluster.consumer('shipping', 'shipments');
  await page.goto('/ui/topics/shipments/consumers');
  await page.getByRole('link', { name: 'shipping' }).click();
  await expect(rows(page, 'Group members')).toHaveText([/shipments 0, 1/]);
  // The coordinator samples every 15 s, and a line needs two samples.
  await expect(page.getByRole('img', { name: /Total lag/ })).toBeVisible({ timeout: 120_000 });
  await expect(page.getByRole('img', { name: /^Lag from \d+ to \d+/ })).toHaveCount(2);
  await checkPage(page, 'group');
  await page.getByRole('button', { name: 'Reset offsets' }).click();
  await expect(rows(page, 'Preview')).toHaveCount(2);
  await page.getByLabel('Type the name to confirm').fill('shipping');
  await expect(page.getByRole('dialog').locator('[type=submit]')).toBeDisabled();
});

test('a share group shows its backlog, and is reset and deleted', async ({ page, cluster }) => {
  await seed(cluster, 'jobs', 'job-audit');
  await cluster.cli(
    'consume',
    'jobs',
    '--share',
    '--group',
    'workers',
    '--from-beginning',
    '--count',
    '20',
  );
  await cluster.produce('jobs', [{ partition: 1, timestamp: Date.now() - 86_400_000 }]);
  await page.goto('/ui/topics/jobs/consumers');
  await expect(rows(page, 'Consumer groups')).toHaveText([/job-audit/, /workers.*0–1 d1$/]);
  await page.getByRole('link', { name: 'workers' }).click();
  await expect(page.locator('td .lag')).toHaveText(['0', '1']);
  await expect(page.locator('.stat', { hasText: 'Oldest record' })).toContainText('1 d');
  await checkPage(page, 'share-group');

  await button(page, 'Reset offsets').click();
  await expect(rows(page, 'Preview')).toHaveText([/Rewinds 10/, /Rewinds 10/]);
  await confirmByName(page, 'workers');
  await expect(totalLag(page)).toHaveText('21');
  await page.getByRole('button', { name: 'Delete', exact: true }).click();
  await confirmByName(page, 'workers');
  await expect(page).toHaveURL('/ui/groups');
});

test('a group with markup, a slash and a bidi override in its id is deleted', async ({
  page,
  cluster,
}) => {
  const id = '<img src=x onerror=alert(1)>/a%2Fb?c#d\u202e';
  const shown = id.replace('\u202e', 'U+202E');
  await seed(cluster, 'odd-group', id);
  await page.goto('/ui/topics/odd-group/consumers');
  await page.getByRole('link', { name: shown }).click();
  await expect(page.getByRole('heading', { level: 1 })).toHaveText(shown);
  const { cluster_id } = await cluster.api<Described>('GET', '/cluster');
  await expect(page).toHaveTitle(`${shown} · ${cluster_id} · jangbu`);
  await page.reload();
  await page.getByRole('button', { name: 'Delete', exact: true }).click();
  await expect(page.getByRole('dialog')).toContainText(shown);
  await confirmByName(page, shown);
  await expect(page).toHaveURL('/ui/groups');
  await page.goto(`/ui/groups/${encodeURIComponent(id)}`);
  await expect(page.getByText('Not found', { exact: true })).toBeVisible();
});
