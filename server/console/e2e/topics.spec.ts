// Listing, creating, changing and deleting topics.
import { checkPage, confirmByName, expect, test } from './support/fixtures';
import { button, field, rows } from './support/locators';

const MARKUP = '<img src=x onerror=alert(1)>';

test('a topic is created, extended, configured and deleted', async ({ page, cluster }) => {
  await page.goto('/ui/topics');
  await page.getByRole('button', { name: 'Create topic' }).click();
  await page.getByLabel('Name', { exact: true }).fill('lifecycle');
  await field(page, 'Partitions').fill('2');
  await page.getByLabel('Other configs').fill('retention.ms=3600000');
  await checkPage(page, 'topic-create');
  await page.getByRole('button', { name: 'Create', exact: true }).click();
  await expect(page).toHaveURL('/ui/topics/lifecycle/records');

  await page.getByRole('link', { name: 'Partitions' }).click();
  await page.getByRole('button', { name: 'Add partitions' }).click();
  await page.getByLabel('Total partitions').fill('4');
  await page.getByRole('button', { name: 'Add', exact: true }).click();
  await expect(page.getByRole('row', { name: /Broker \d/ })).toHaveCount(4);
  await checkPage(page, 'topic-partitions');

  await page.getByRole('link', { name: 'Configs' }).click();
  const retention = page.getByRole('row', { name: /^retention\.ms/ });
  const edit = retention.getByRole('button');
  await expect(retention).toContainText(/1 h.*Topic/);
  await checkPage(page, 'topic-configs');
  await edit.click();
  await field(page, 'Value').fill(MARKUP);
  await page.getByRole('button', { name: 'Save' }).click();
  await expect(page.getByRole('alert')).toContainText(MARKUP);
  await checkPage(page, 'config-edit');
  await page.getByLabel('Restore the default').check();
  await page.getByRole('button', { name: 'Save' }).click();
  await expect(retention).not.toContainText('Topic');

  await page.getByRole('button', { name: 'Delete topic' }).click();
  await checkPage(page, 'topic-delete');
  await confirmByName(page, 'lifecycle');
  await expect(page).toHaveURL('/ui/topics');
  await expect(cluster.api('GET', '/topics/lifecycle')).rejects.toThrow('404');
});

test('a change that deletes records shows their number and asks', async ({ page, cluster }) => {
  await cluster.createTopic('journal', { configs: { 'retention.ms': '-1' } });
  await cluster.produce('journal', [{ partition: 0 }, { partition: 0 }]);
  await page.goto('/ui/topics/journal/configs');
  const retention = page.getByRole('row', { name: /^retention\.ms/ });
  await retention.getByRole('button').click();
  await field(page, 'Value').fill('30');
  await button(page, 'Save').click();
  await expect(page.getByRole('dialog')).toContainText('would delete 2 of 2 records');
  await expect(button(page, 'Save')).toBeDisabled();
  await page.getByLabel('Make the change anyway').check();
  await button(page, 'Save').click();
  await expect(retention).toContainText('30');
});

test('search and order of the topic list survive a reload', async ({ page, cluster }) => {
  await cluster.createTopic('sorted-a', { partitions: 1 });
  await cluster.createTopic('sorted-b', { partitions: 3 });
  await page.goto('/ui/topics');
  const names = page.getByRole('table').getByRole('link');
  await expect(names.first()).toBeVisible();
  await checkPage(page, 'topics');
  await page.getByLabel('Search topics').fill('SORTED');
  await expect(page).toHaveURL(/q=SORTED/);
  await expect(names).toHaveText(['sorted-a', 'sorted-b']);
  await page.getByRole('button', { name: 'Partitions' }).click();
  await page.reload();
  await expect(names).toHaveText(['sorted-b', 'sorted-a']);
  await page.getByLabel('Search topics').fill(MARKUP);
  await expect(page.getByText(`No name contains “${MARKUP}”`)).toBeVisible();
});

test('the page of a long list is in the URL', async ({ page, cluster }) => {
  await cluster.createTopic('wide', { partitions: 203, replication_factor: 1 });
  await page.goto('/ui/topics/wide/partitions');
  await button(page, 'Next page').click();
  await expect(page).toHaveURL(/page=2/);
  await page.reload();
  await expect(rows(page, 'Partitions').first()).toHaveText(/^50Broker/);
  await button(page, 'First page').click();
  await expect(page.getByText('1–50 of 203')).toBeVisible();
  await page.goto('/ui/topics/wide/partitions?page=9');
  await expect(page).toHaveURL(/page=5/);
  await expect(rows(page, 'Partitions')).toHaveCount(3);

  await cluster.produce(
    'wide',
    [7, 202].map((partition) => ({ partition })),
  );
  await page.getByRole('link', { name: 'Records' }).click();
  await page.getByRole('spinbutton', { name: 'Partition' }).fill('202');
  await expect(rows(page, 'Records')).toHaveText([/^202/]);

  await cluster.commit('wide-reader', 'wide', Array<number>(203).fill(0));
  await page.goto('/ui/groups/wide-reader?page=2');
  await expect(rows(page, 'Lag by partition')).toHaveCount(50);
  await button(page, 'Partition').click();
  await expect(page).toHaveURL('/ui/groups/wide-reader?sort=partition&order=desc');
  await expect(rows(page, 'Lag by partition').first()).toHaveText(/^wide202/);

  await page.goto('/ui/topics/wide/partitions');
  await expect(button(page, 'Delete topic')).toBeVisible();
  await cluster.api('DELETE', '/topics/wide');
  await expect(page.getByText('Not found', { exact: true })).toBeVisible();
  await expect(button(page, 'Delete topic')).toBeHidden();
});

test('a read-only node offers no writes and refuses them', async ({ page, cluster }) => {
  await cluster.createTopic('frozen');
  const writes = page.getByRole('button', { name: /^(Create|Delete|Edit|Add|Change)/ });
  for (const path of ['topics', 'topics/frozen/partitions', 'topics/frozen/configs']) {
    await page.goto(`${cluster.readOnlyUrl}/ui/${path}`);
    await expect(page.getByRole('table')).toBeVisible();
    await expect(writes).toHaveCount(0);
  }
  await expect(page.getByText('Read-only')).toBeVisible();
  const remove = async () => (await fetch('/api/v1/topics/frozen', { method: 'DELETE' })).status;
  expect(await page.evaluate(remove)).toBe(403);
});
