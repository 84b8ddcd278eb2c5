// Browsing, following, searching and producing records.
import type { Page } from '@playwright/test';
import { readFileSync } from 'node:fs';
import type { NewPayload, NewRecord, PartitionSummary, Page as List } from '../src/api/types';
import { checkPage, expect, screenshot, test } from './support/fixtures';
import { button, field, localTime, rows } from './support/locators';

const START_MS = Math.floor(Date.now() / 60_000) * 60_000 - 3_600_000;

const text = (data: string): NewPayload => ({ format: 'text', data });

/** Order `id` is written `id` seconds after `START_MS`, and every second one has failed. */
const orders = (count: number): NewRecord[] =>
  Array.from({ length: count }, (_, id) => ({
    timestamp: START_MS + id * 1000,
    key: text(`user-${id % 10}`),
    value: {
      format: 'json',
      data: JSON.stringify({ id, status: id % 2 ? 'failed' : 'paid', total: id * 2.5 }),
    },
  }));

const records = (page: Page) => rows(page, 'Records');
const status = (page: Page, name: string) =>
  page.getByRole('status').getByText(name, { exact: true });

test('records are paged newest first, or from an offset or a time', async ({ page, cluster }) => {
  await cluster.createTopic('browse');
  await page.goto('/ui/topics/browse/records');
  await expect(page.getByText('No records yet')).toBeVisible();
  await cluster.produce('browse', orders(120));
  await button(page, 'Reload from the start').click();
  await expect(records(page)).toHaveCount(50);
  await expect(records(page).first()).toContainText('"id": 119,');
  await button(page, 'Older').click();
  await expect(records(page).first()).toContainText('"id": 69,');
  await page.reload();
  await expect(records(page).first()).toContainText('"id": 69,');
  await button(page, 'Newer').click();
  await expect(records(page).first()).toContainText('"id": 119,');
  await expect(button(page, 'Newer')).toBeDisabled();

  await field(page, 'Start').selectOption('offset');
  await field(page, 'Offset').fill('100');
  await button(page, 'Go').click();
  await expect(records(page)).toHaveCount(20);
  await page.reload();
  await expect(records(page).first()).toContainText('"id": 100,');
  await checkPage(page, 'records');

  await field(page, 'Start').selectOption('timestamp');
  await field(page, 'Local time').fill(localTime(START_MS + 7000));
  await button(page, 'Go').click();
  await expect(records(page).first()).toContainText('"id": 7,');
});

test('a record shows its exact content, and markup stays text', async ({ page, cluster }) => {
  const markup = '<img src=x onerror=alert(1)><script>alert(2)</script>';
  await cluster.createTopic('detail');
  await cluster.produce('detail', [
    {
      key: text(`${markup}\u202e`),
      value: {
        format: 'json',
        data: `{"id":9007199254740993,"note":"${markup}","tags":[true,null]}`,
      },
      headers: [{ key: markup, value: markup }],
    },
    { value: text('<order id="1"><item>tea</item></order>') },
    { value: { format: 'base64', data: '/wABQUI=' } },
    { key: text('gone'), value: null },
  ]);
  await page.goto('/ui/topics/detail/records');
  const link = page.getByRole('link', { name: 'Offset 0 of partition 0' });
  await link.press('Enter');
  await expect(field(page, 'Value')).toContainText('"id": 9007199254740993');
  await expect(field(page, 'Key')).toHaveText(`${markup}U+202E`);
  await expect(page.getByRole('table', { name: 'Headers' })).toContainText(markup);
  await expect(page.locator('main img, main script')).toHaveCount(0);
  await checkPage(page, 'record');
  await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
  await button(page, 'Copy the value').click();
  await expect
    .poll(() => page.evaluate(() => navigator.clipboard.readText()))
    .toContain('9007199254740993');
  await page.keyboard.press('Escape');
  await expect(link).toBeFocused();

  await page.goto('/ui/topics/detail/records?record=0-1');
  await expect(field(page, 'Value')).toHaveText(/<order id="1">\n {2}<item>tea<\/item>/);
  await page.goto('/ui/topics/detail/records?record=0-2');
  await expect(field(page, 'Value')).toHaveText('000000 ff 00 01 41 42 ...AB');
  const download = page.waitForEvent('download');
  await button(page, 'Download the value').click();
  expect(readFileSync(await (await download).path(), 'hex')).toBe('ff00014142');
  await page.goto('/ui/topics/detail/records?record=0-3');
  await expect(page.getByText('null (a tombstone)')).toBeVisible();
  await page.goto('/ui/topics/detail/records?record=0-9');
  await expect(page.getByText('No record at this offset')).toBeVisible();
});

test('the live view filters, and misses nothing during a pause', async ({ page, cluster }) => {
  await cluster.createTopic('live');
  await page.goto('/ui/topics/live/records?view=live');
  await field(page, 'Filter').fill('value.status == "failed"');
  const opened = page.waitForResponse(/tail\?.*where=/);
  await button(page, 'Apply').click();
  await opened;
  await cluster.produce('live', orders(4));
  await expect(records(page)).toHaveText([/"id": 3,/, /"id": 1,/]);
  await checkPage(page, 'records-live');
  await button(page, 'Pause').click();
  await expect(status(page, 'Paused')).toBeVisible();
  await cluster.produce('live', orders(1200).slice(4));
  await expect(records(page)).toHaveCount(2);
  await button(page, 'Resume').click();
  await expect(page.getByText('600 records, showing the last 500')).toBeVisible();
  await expect(records(page)).toHaveCount(500);
});

test('the live view closes its stream while its tab is hidden', async ({ page, cluster }) => {
  // A headless browser never hides a tab.
  const hide = (value: boolean) =>
    page.evaluate((hidden) => {
      Object.defineProperty(document, 'hidden', { value: hidden, configurable: true });
      document.dispatchEvent(new Event('visibilitychange'));
    }, value);
  await cluster.createTopic('background');
  await page.goto('/ui/topics/background/records?view=live');
  await expect(status(page, 'Following')).toBeVisible();
  await cluster.produce('background', [{ value: text('visible') }]);
  await expect(records(page)).toHaveCount(1);
  const closed = page.waitForEvent('requestfailed', (request) => request.url().includes('/tail'));
  await hide(true);
  await closed;
  await cluster.produce('background', [{ value: text('hidden') }]);
  await hide(false);
  await expect(records(page)).toHaveText([/hidden/, /visible/]);
});

test('the live view continues after its node has died', async ({ page, cluster }) => {
  await cluster.createTopic('failover', { partitions: 3, replication_factor: 3 });
  const write = (value: string) =>
    cluster.produce(
      'failover',
      [0, 1, 2].map((partition) => ({ partition, value: text(value) })),
    );
  await page.goto(`${cluster.node(2).url}/ui/topics/failover/records?view=live`);
  await expect(status(page, 'Following')).toBeVisible();
  await write('before');
  await expect(records(page)).toHaveCount(3);
  await cluster.node(2).kill();
  await expect(status(page, 'Reconnecting')).toBeVisible();
  await expect(async () => {
    const { items } = await cluster.api<List<PartitionSummary>>(
      'GET',
      '/topics/failover/partitions',
    );
    expect(items.filter(({ leader }) => leader === null || leader === 2)).toEqual([]);
  }).toPass();
  await write('during');
  await cluster.node(2).start();
  await expect(records(page)).toContainText([
    'during',
    'during',
    'during',
    'before',
    'before',
    'before',
  ]);
  await expect(records(page)).toHaveCount(6);
});

test('a search can be cancelled and continued', async ({ page, cluster }) => {
  await cluster.createTopic('search', { partitions: 3 });
  await cluster.produce('search', orders(300));
  await page.goto('/ui/topics/search/records?view=search');
  await field(page, 'Filter').fill('nonsense == 1');
  await button(page, 'Run search').click();
  await expect(page.getByRole('alert')).toContainText('nonsense');

  // The request is held back, so that the search still runs when it is cancelled.
  const search = /\/api\/v1\/topics\/search\/search/;
  await page.route(search, () => undefined);
  await page.getByText('Filter examples').click();
  await button(page, 'value.status == "failed"').click();
  await button(page, 'Run search').click();
  await button(page, 'Cancel').click();
  await expect(status(page, 'Cancelled')).toBeVisible();
  await page.unroute(search);
  await button(page, 'Continue').click();
  await expect(status(page, 'Stopped at the match limit')).toBeVisible();
  await expect(records(page)).toHaveCount(100);
  await button(page, 'Continue').click();
  await expect(status(page, 'Complete')).toBeVisible();
  await expect(records(page)).toHaveCount(150);
  await expect(page.getByText('Scanned 300 of 300 offsets')).toBeVisible();

  await field(page, 'From').fill(localTime(START_MS + 10_000));
  await field(page, 'Until').fill(localTime(START_MS + 20_000));
  await button(page, 'Run search').click();
  await expect(page.getByText('Scanned 290 of 290 offsets')).toBeVisible();
  await expect(records(page)).toHaveCount(5);
  await checkPage(page, 'records-search');
});

test('a key is found with and without a key index', async ({ page, cluster }) => {
  await cluster.createTopic('indexed', { partitions: 3, configs: { 'jangbu.key.index': 'true' } });
  await cluster.createTopic('unindexed');
  await cluster.produce('indexed', orders(30));
  await cluster.produce('unindexed', orders(30));
  await page.goto('/ui/topics/indexed/records?view=key');
  await field(page, 'Key').fill('user-3');
  await button(page, 'Look up').click();
  await expect(records(page)).toHaveText([/"id": 23,/, /"id": 13,/, /"id": 3,/]);
  await checkPage(page, 'records-key');
  await field(page, 'Encoding').selectOption('base64');
  await field(page, 'Key').fill(btoa('user-5'));
  await button(page, 'Look up').click();
  await expect(records(page)).toHaveText([/"id": 25,/, /"id": 15,/, /"id": 5,/]);

  await page.goto('/ui/topics/unindexed/records?record=0-4');
  await page.getByRole('link', { name: 'History of this key' }).click();
  await expect(page.getByText('This topic has no key index')).toBeVisible();
  await expect(records(page)).toHaveText([/"id": 4,/, /"id": 14,/, /"id": 24,/]);
});

test('a key with a schema is found by its JSON', async ({ page, cluster }) => {
  await cluster.createTopic('accounts', { configs: { 'cleanup.policy': 'compact' } });
  await cluster.registry('POST', '/subjects/accounts-key/versions', { schema: '"long"' });
  const keyed = (data: string): NewRecord => ({
    key: { format: 'schema', data },
    value: text(`account ${data}`),
  });
  await cluster.produce('accounts', ['7', '8'].map(keyed));
  await page.goto('/ui/topics/accounts/records?view=key');
  await expect(field(page, 'Encoding')).toHaveValue('schema');
  await field(page, 'Key').fill('8');
  await button(page, 'Look up').click();
  await expect(records(page)).toHaveText([/account 8/]);
});

const SCHEMAS = [
  ['Avro', 'AVRO', '{"type":"record","name":"Order","fields":[{"name":"item","type":"string"}]}'],
  ['Protobuf', 'PROTOBUF', 'syntax = "proto3"; message Order { string item = 1; }'],
] as const;

for (const [format, schemaType, schema] of SCHEMAS) {
  test(`the form produces ${format}, which is shown decoded`, async ({ page, cluster }) => {
    const topic = `produce-${schemaType}`;
    await cluster.createTopic(topic, { partitions: 2 });
    await cluster.registry('POST', `/subjects/${topic}-value/versions`, { schemaType, schema });
    await page.goto(`/ui/topics/${topic}/records`);
    await button(page, 'Produce').click();
    await field(page, 'Key').fill('order-1');
    await field(page, 'Value format').selectOption('schema');
    await field(page, 'Value').fill('{"item": {}}');
    await button(page, 'Add header').click();
    await field(page, 'Name of header 1').fill('source');
    await field(page, 'Value of header 1').fill('console');
    await page.getByRole('spinbutton', { name: 'Partition' }).fill('1');
    await button(page, 'Produce record').click();
    await expect(page.getByRole('dialog').getByRole('alert')).toBeVisible();
    if (schemaType === 'AVRO') await checkPage(page, 'produce');
    await field(page, 'Value').fill('{"item": "tea"}');
    await button(page, 'Produce record').click();
    await expect(records(page)).toHaveText([/order-1.*"item": "tea"/]);
    await page.getByRole('link', { name: 'Offset 0 of partition 1' }).click();
    await expect(page.getByRole('dialog').getByText(format, { exact: true })).toBeVisible();
    await expect(field(page, 'Value')).toContainText('"item": "tea"');
    await expect(page.getByRole('table', { name: 'Headers' })).toContainText('console');
  });
}

test('a read-only node shows records but no produce form', async ({ page, cluster }) => {
  await cluster.createTopic('view-only');
  await cluster.produce('view-only', orders(1));
  await page.goto(`${cluster.readOnlyUrl}/ui/topics/view-only/records`);
  await expect(records(page)).toHaveCount(1);
  await expect(button(page, 'Produce')).toHaveCount(0);
});

test('Connect envelopes show their payload, and binary keys their number', async ({
  page,
  cluster,
}) => {
  const fields = Array.from({ length: 30 }, (_, n) => ({ type: 'int64', field: `column_${n}` }));
  const schema = JSON.stringify({ type: 'struct', fields });
  const key = (hex: string) =>
    ({ format: 'base64', data: Buffer.from(hex, 'hex').toString('base64') }) as const;
  await cluster.createTopic('connect');
  await cluster.produce('connect', [
    {
      key: key('0020000000000001'),
      value: text(`{"schema":${schema},"payload":{"id":9007199254740995}}`),
    },
    { key: key('ffffffd6'), value: text('{"payload": null, "schema": null}') },
    { key: key('000000000000002a'), value: text('{"schema":"v1","payload":1}') },
    { key: text('abcd'), value: text('{"schema":null,"payload":1,"more":2}') },
  ]);
  await page.goto('/ui/topics/connect/records');
  for (const hasText of [
    /9007199254740993 \(.*\)\{"id": 9007199254740995\}$/,
    /-42 \(ff ff ff d6\)null$/,
    /42 \(00 .*\)\{"schema": "v1"/,
    /abcd\{"schema": null/,
  ]) {
    await expect(records(page).filter({ hasText })).toHaveCount(1);
  }
  await screenshot(page, 'records-connect');
  await button(page, 'Key').click();
  await field(page, 'Encoding').selectOption('int64');
  await field(page, 'Key').fill('9007199254740993');
  await button(page, 'Look up').click();
  await expect(records(page)).toHaveText([/9007199254740995/]);
  await expect(field(page, 'Key')).toHaveValue('9007199254740993');
  await records(page).getByRole('link').click();
  await expect(page.getByRole('dialog')).toContainText(/int64\s+9007199254740993/);
  await expect(field(page, 'Value')).toHaveText('{ "id": 9007199254740995 }');
  await screenshot(page, 'record-connect');
  await button(page, 'Formatted').click();
  await expect(field(page, 'Value')).toContainText('column_29');
});
