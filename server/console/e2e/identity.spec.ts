// A dialog acts on what it shows, or is refused.
import type * as Api from '../src/api/types';
import { confirmByName, expect, test } from './support/fixtures';
import { button, field, rows } from './support/locators';

test('an abort spares the next transaction of its id', async ({ page, cluster }) => {
  const describe = () => cluster.api<Api.Transaction>('GET', '/transactions/payer');
  await cluster.createTopic('paid');
  await cluster.openTransaction('payer', 'paid');
  await page.setViewportSize({ width: 375, height: 760 });
  await page.goto('/ui/transactions?q=payer');
  await expect(page.getByRole('link', { name: 'paid' })).toBeInViewport();
  await expect(button(page, 'Abort payer')).toBeInViewport();
  await button(page, 'Abort payer').click();
  await cluster.api('POST', '/transactions/payer/abort');
  await cluster.stopClients();
  await cluster.openTransaction('payer', 'paid');
  const next = await describe();
  await confirmByName(page, 'payer');
  await expect(page.getByRole('alert')).toContainText('another one has begun');
  expect(await describe()).toEqual(next);
  await cluster.api('POST', '/transactions/payer/abort');
});

test('a deletion spares what has taken the name, or has changed', async ({ page, cluster }) => {
  await cluster.createTopic('replaced');
  await cluster.produce('replaced', [{}, {}]);
  await cluster.commit('replaced', 'replaced', [1]);
  const register = (schema: string) =>
    cluster.registry('POST', '/subjects/replaced/versions', { schema });
  await register('"int"');
  const recreate = async () => {
    await cluster.api('DELETE', '/topics/replaced');
    await cluster.createTopic('replaced');
  };
  for (const [section, label, change, refusal] of [
    ['schemas', 'Delete', () => register('"long"'), 'now has version 2'],
    ['groups', 'Delete', () => cluster.commit('replaced', 'replaced', [2]), 'have changed'],
    ['topics', 'Delete topic', recreate, 'created again'],
  ] as const) {
    await page.goto(`/ui/${section}/replaced`);
    await button(page, label).click();
    await change();
    await confirmByName(page, 'replaced');
    await expect(page.getByRole('dialog').getByRole('alert')).toContainText(refusal);
  }
});

test('Reassign starts from the target of a moving partition', async ({ page, cluster }) => {
  const partition = async () =>
    (await cluster.api<Api.Page<Api.PartitionSummary>>('GET', '/topics/relocated/partitions'))
      .items[0];
  const throttle = (rate: string | null) =>
    cluster.api('PATCH', '/cluster/configs', {
      configs: { 'leader.replication.throttled.rate': rate },
    });
  const configs = { 'leader.replication.throttled.replicas': '*' };
  await cluster.createTopic('relocated', { replication_factor: 1, configs });
  await cluster.api('PUT', '/reassignments/relocated/0', { replicas: [1] });
  await expect.poll(partition).toMatchObject({ replicas: [1], target_replicas: null });
  const value = { format: 'text', data: 'x'.repeat(900_000) } as const;
  await cluster.produce('relocated', Array<Api.NewRecord>(4).fill({ value }));
  await throttle('1kB');
  await cluster.api('PUT', '/reassignments/relocated/0', { replicas: [3] });
  await page.setViewportSize({ width: 375, height: 760 });
  await page.goto('/ui/topics/relocated/partitions');
  await expect(button(page, 'Reassign partition 0')).toBeInViewport();
  await button(page, 'Reassign partition 0').click();
  await expect(field(page, 'Replicas')).toHaveValue('3');
  await expect(page.getByRole('dialog')).toContainText('already moving to broker 3');
  await button(page, 'Reassign').click();
  await expect(page.getByText('The replicas are unchanged')).toBeVisible();
  expect(await partition()).toMatchObject({ target_replicas: [3] });
  await cluster.api('DELETE', '/topics/relocated');
  await throttle(null);
});

test('sizes and durations mean what they do in commands', async ({ page, cluster }) => {
  await page.goto('/ui/quotas');
  await button(page, 'Set quota').click();
  await field(page, 'User').fill('sized');
  await field(page, 'Produce').fill('10MB');
  await button(page, 'Save').click();
  await expect(rows(page, 'Quotas')).toContainText(['9.54 MiB/s']);
  await cluster.api('PATCH', '/quotas', {
    entity: { user: 'sized' },
    limits: { producer_byte_rate: null },
  });

  await cluster.createTopic('timed');
  await page.goto('/ui/topics/timed/configs?q=retention.ms');
  await button(page, 'Edit retention.ms').click();
  await field(page, 'Value').fill('2w');
  await button(page, 'Save').click();
  await expect(page.getByRole('row', { name: /^retention\.ms/ })).toContainText('1209600000');
});
