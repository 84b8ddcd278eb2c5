// Searches and figures say what is true: time ranges, fields, keys, and a link without its source.
import type { NewRecord } from '../src/api/types';
import { confirmByName, expect, test } from './support/fixtures';
import { button, field, localTime, rows } from './support/locators';
import { withSource } from './support/node';

const MINUTE_MS = 60_000;
const START_MS = Math.floor(Date.now() / MINUTE_MS) * MINUTE_MS - 60 * MINUTE_MS;

test('a search goes by timestamps, names unknown fields and finds a key as shown', async ({
  page,
  cluster,
}) => {
  await cluster.createTopic('unordered');
  const record = (minute: number): NewRecord => ({
    timestamp: START_MS + minute * MINUTE_MS,
    key: { format: 'text', data: `{"id":${minute}}` },
    value: { format: 'text', data: '{"order-type":"web"}' },
  });
  await cluster.produce('unordered', [1, 31, 29, 5, 40].map(record));
  await page.goto('/ui/topics/unordered/records?view=search');
  const search = async (entries: Record<string, string>) => {
    for (const [label, text] of Object.entries(entries)) await field(page, label).fill(text);
    await button(page, 'Run search').click();
  };
  await search({ From: localTime(START_MS), Until: localTime(START_MS + 30 * MINUTE_MS) });
  await expect(rows(page, 'Records')).toHaveText([/"id": 1\b/, /"id": 29/, /"id": 5/]);
  await search({ Until: localTime(START_MS - MINUTE_MS) });
  await expect(page.getByRole('alert')).toContainText('ends before it begins');
  await search({ Until: '', Filter: "value.order-type == 'web'" });
  await expect(page.getByRole('alert')).toContainText('a field with a hyphen');
  await search({ Filter: "value.tpye == 'web'" });
  await expect(page.getByText('None of the searched records')).toContainText('value.tpye');

  await button(page, 'Key').click();
  await field(page, 'Key').fill('{  "id": 29}');
  await button(page, 'Look up').click();
  await expect(rows(page, 'Records')).toHaveText([/"id": 29/]);
  await cluster.api('DELETE', '/topics/unordered');
});

test('a link shows its dry run, a lost source, and what a failover left there', async ({
  page,
  cluster,
}) => {
  await withSource(async (source, cli, node) => {
    cli(['topic', 'create', 'standby', '--partitions', '1', '--config', 'retention.ms=3600000']);
    const api = (method: string, body: object) => cluster.api(method, '/cluster/links/dr', body);
    await cluster.cli('link', 'create', 'dr', '--source', source, '--min-retention', '7d');
    await page.goto('/ui/links');
    const dialog = page.getByRole('dialog');
    const stat = (label: string) => page.locator('.stat', { hasText: label }).locator('dd');
    await button(page, 'Promote').click();
    await expect(dialog).toContainText(/retention.ms=3600000 of topic standby applies/);
    await button(page, 'Cancel').click();

    await button(page, 'Fail over').click();
    await expect(dialog).toContainText('The dry run has passed');
    cli(['produce', 'unseen'], 'a\n');
    await api('PATCH', { action: 'failover', dry_run: true });
    await confirmByName(page, 'dr');
    await expect(dialog.getByRole('alert')).toContainText('has other topics now');
    await button(page, 'Cancel').click();

    await expect(rows(page, 'Topics of dr')).toHaveCount(2);
    await expect(stat('Lag in records')).toHaveText('0');
    await api('PATCH', { action: 'pause' });
    cli(['produce', 'standby'], 'a\n'.repeat(7));
    await expect(stat('Lag in records')).toHaveText('7');
    await button(page, 'Promote').click();
    await expect(dialog).toContainText('The link is paused');
    await field(page, 'Type the name to confirm').fill('dr');
    await expect(dialog.locator('[type=submit]')).toBeDisabled();
    await button(page, 'Cancel').click();

    await node.kill();
    await button(page, 'Resume').click();
    await expect(stat('State')).toHaveText('Disconnected');
    await button(page, 'Fail over').click();
    await confirmByName(page, 'dr');
    await expect(stat('Records not copied')).toHaveText(/^(7|Unknown)$/);
    await expect(rows(page, 'Cuts of dr')).toHaveCount(2);
    await cluster.api('DELETE', '/cluster/links/dr');
    for (const topic of ['standby', 'unseen']) await cluster.api('DELETE', `/topics/${topic}`);
  });
});
