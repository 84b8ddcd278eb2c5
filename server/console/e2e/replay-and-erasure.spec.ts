// Saving and loading a group's offsets, and deleting a key.
import { readFileSync } from 'node:fs';
import { checkPage, confirmByName, expect, test } from './support/fixtures';
import { button, field, rows } from './support/locators';

const text = (data: string) => ({ format: 'text', data }) as const;

test('offsets are saved to a file, and loaded after a preview', async ({ page, cluster }) => {
  await cluster.createTopic('replayed');
  await cluster.produce('replayed', [{ value: text('a') }, { value: text('b') }]);
  await cluster.commit('replayer', 'replayed', [1]);
  await page.goto('/ui/groups/replayer');
  const download = page.waitForEvent('download');
  await button(page, 'Save offsets').click();
  expect(readFileSync(await (await download).path(), 'utf8')).toBe('replayed,0,1\n');

  const choose = (buffer: Buffer) =>
    field(page, 'File').setInputFiles({ name: 'offsets.csv', mimeType: 'text/csv', buffer });
  await button(page, 'Load offsets').click();
  await choose(Buffer.from('replayed,0,soon'));
  await expect(page.getByRole('dialog')).toContainText('the offset soon');
  await choose(Buffer.from('\ufeffother,replayed,0,0\r\nreplayer,replayed,0,9\r\n', 'utf16le'));
  await expect(rows(page, 'Preview').locator('td')).toHaveText(['replayed-0', '1', '9', '2', '0']);
  await expect(page.getByRole('dialog')).toContainText('outside the log in 1 partition');
  await checkPage(page, 'offsets-load');
  await confirmByName(page, 'replayer');
  await expect(page.getByRole('dialog')).toHaveCount(0);
  expect(await cluster.cli('group', 'export', 'replayer')).toBe('replayed,0,2\n');
});

test('a key is deleted only from the topic that the dialog showed', async ({ page, cluster }) => {
  const create = async () => {
    const configs = { 'cleanup.policy': 'compact', 'max.compaction.lag.ms': '3600000' };
    await cluster.createTopic('customers', { partitions: 2, configs });
    await cluster.produce('customers', [{ partition: 1, key: text('ada'), value: text('v') }]);
  };
  await create();
  await page.goto('/ui/topics/customers/records?view=key&key=ada');
  const dialog = page.getByRole('dialog');
  await button(page, 'Delete key').click();
  await expect(dialog).toContainText('gets a tombstone in partition 1');
  await expect(dialog).toContainText(/Gone from disks\s*By \d/);
  await checkPage(page, 'key-delete');

  // The page would close the dialog as soon as it learned of the new topic.
  await page.route('**/api/v1/topics/customers', () => undefined);
  await cluster.api('DELETE', '/topics/customers');
  await create();
  await confirmByName(page, 'customers');
  await expect(dialog).toContainText('was deleted and created again');
  expect(await cluster.cli('get', 'customers', 'ada')).toContain('v');

  await button(page, 'Cancel').click();
  await page.unrouteAll({ behavior: 'ignoreErrors' });
  await page.reload();
  await button(page, 'Delete key').click();
  await expect(dialog).toContainText('gets a tombstone');
  await confirmByName(page, 'customers');
  await expect(dialog).toContainText('The key has a tombstone in partition 1');
  await expect(cluster.cli('get', 'customers', 'ada')).rejects.toThrow();
});
