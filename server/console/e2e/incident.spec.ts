// From a group's lag to its cause, and from the load to a producer and a key.
import { checkPage, expect, test } from './support/fixtures';
import { button, link, rows } from './support/locators';

const text = (data: string) => ({ format: 'text', data }) as const;

test('a group shows its lag in time, and what retention will delete', async ({ page, cluster }) => {
  await cluster.createTopic('aging', { configs: { 'retention.ms': '36000000' } });
  const timestamp = Date.now() - 9 * 3_600_000;
  await cluster.produce('aging', [{ timestamp, value: text('old') }, { value: text('new') }]);
  await cluster.commit('slow', 'aging', [0]);
  await page.goto('/ui/groups?q=slow');
  await expect(rows(page, 'Consumer groups')).toHaveText([/slow.*Expiring.*9(\.\d+)? h/]);
  await link(page, 'slow').click();
  await expect(page.getByRole('alert')).toContainText(
    'aging-0: retention will delete the unread record at offset 0 in 5',
  );
  await checkPage(page, 'group-findings');
  await link(page, 'Raise the retention').click();
  await expect(page).toHaveURL(/topics\/aging\/configs/);
});

test('the load leads to the producer and the key of a hot partition', async ({ page, cluster }) => {
  await cluster.createTopic('clicks', { partitions: 2 });
  await cluster.consumer('watchers', 'clicks');
  const keys = ['<b>bot</b>', '<b>bot</b>', '<b>bot</b>', 'ada'];
  const records = keys.map((key) => ({ partition: 1, key: text(key), value: text('x') }));
  const stop = new AbortController();
  const producing = (async () => {
    while (!stop.signal.aborted) await cluster.produce('clicks', records);
  })();
  try {
    await page.goto('/ui/load?q=RDKAFKA');
    await expect(rows(page, 'Connections').first()).toContainText('librdkafka');
    await expect(button(page, 'Sample again')).toBeEnabled();
    await checkPage(page, 'load');
    await link(page, 'clicks-1').click();
    await expect(rows(page, 'Top producers')).toHaveText([/jangbu-http.*127\.0\.0\.1/]);
    await expect(rows(page, 'Top keys')).toHaveText([/<b>bot<\/b>\s*75%/, /ada\s*25%/]);
    await checkPage(page, 'partition-load');
  } finally {
    stop.abort();
    await producing;
  }
});
