// Deleting the oldest records of a topic.
import type * as Api from '../src/api/types';
import { checkPage, confirmByName, expect, test } from './support/fixtures';
import { button, field, rows } from './support/locators';

test('a trim names the groups that lose records, and deletes only its preview', async ({
  page,
  cluster,
}) => {
  await cluster.createTopic('aged', { partitions: 2 });
  const old = { timestamp: Date.now() - 2 * 86_400_000 };
  await cluster.produce(
    'aged',
    [0, 0, 0, 1].map((partition) => ({ partition, ...old })),
  );
  await cluster.produce('aged', [{ partition: 0 }]);
  await cluster.commit('slow-reader', 'aged', [1, 1]);
  await page.goto('/ui/topics/aged/partitions');
  await button(page, 'Trim').click();
  await field(page, 'Time').fill('1d');
  const dialog = page.getByRole('dialog');
  await expect(dialog).toContainText('4 records to delete');
  await expect(dialog).toContainText('slow-reader would miss 2 records');
  await checkPage(page, 'trim');

  await field(page, 'Delete').selectOption('all');
  await expect(rows(page, 'Preview')).toHaveText(['00440', '10110']);
  await cluster.produce('aged', [{ partition: 1 }]);
  await confirmByName(page, 'aged');
  await expect(page.getByText('Deleted 5 records')).toBeVisible();
  expect((await cluster.api<Api.TopicSummary>('GET', '/topics/aged')).records).toBe(1);
});
