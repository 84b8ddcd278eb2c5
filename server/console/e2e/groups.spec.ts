// Consumer groups: lag, members, resetting offsets and deletion.
import type { Page } from '@playwright/test';
import type { Group } from '../src/api/types';
import type { Cluster } from './support/cluster';
import { checkPage, confirmByName, expect, test } from './support/fixtures';

const rows = (page: Page, name: string) => page.getByRole('table', { name }).locator('tbody tr');
const totalLag = (page: Page) => page.locator('.stat-value').first();

/** Two partitions of ten records, of which `group` has consumed three and eight. */
async function seed(cluster: Cluster, topic: string, group: string) {
  await cluster.createTopic(topic, { partitions: 2 });
  const value = { format: 'text', data: 'x' } as const;
  await cluster.produce(
    topic,
    Array.from({ length: 20 }, (_, at) => ({ partition: at % 2, value })),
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
  await expect(rows(page, 'Lag by partition')).toHaveText([/7$/, /2$/]);

  await page.getByRole('button', { name: 'Reset offsets' }).click();
  await expect(rows(page, 'Preview')).toHaveText([/Rewinds 3/, /Rewinds 8/]);
  await page.getByLabel('Reset to').selectOption('offset');
  await page.getByLabel('Offset', { exact: true }).fill('5');
  await expect(rows(page, 'Preview')).toHaveText([/Skips 2/, /Rewinds 3/]);
  await checkPage(page, 'group-reset');
  expect((await cluster.api<Group>('GET', '/groups/billing')).lag).toBe(9);
  await confirmByName(page, 'billing');
  await expect(totalLag(page)).toHaveText('10');

  await page.goto(`${cluster.readOnlyUrl}/ui/groups/billing`);
  await expect(totalLag(page)).toHaveText('10');
  await expect(page.getByRole('button', { name: /Reset|Delete/ })).toHaveCount(0);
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
  await expect(page.getByRole('img', { name: /Total lag/ })).toBeVisible({ timeout: 90_000 });
  await checkPage(page, 'group');
  await page.getByRole('button', { name: 'Reset offsets' }).click();
  await expect(rows(page, 'Preview')).toHaveCount(2);
  await page.getByLabel('Type the name to confirm').fill('shipping');
  await expect(page.getByRole('dialog').locator('[type=submit]')).toBeDisabled();
});

test('a group with markup and a slash in its id is deleted', async ({ page, cluster }) => {
  const id = '<img src=x onerror=alert(1)>/a%2Fb?c#d';
  await seed(cluster, 'odd-group', id);
  await page.goto('/ui/topics/odd-group/consumers');
  await page.getByRole('link', { name: id }).click();
  await expect(page.getByRole('heading', { level: 1 })).toHaveText(id);
  await page.reload();
  await page.getByRole('button', { name: 'Delete', exact: true }).click();
  await confirmByName(page, id);
  await expect(page).toHaveURL('/ui/groups');
  await page.goto(`/ui/groups/${encodeURIComponent(id)}`);
  await expect(page.getByText('Not found', { exact: true })).toBeVisible();
});
