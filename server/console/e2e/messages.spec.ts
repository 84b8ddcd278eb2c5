// The console passes on what the API says, in its own terms.
import { spawnSync } from 'node:child_process';
import type * as Api from '../src/api/types';
import { checkPage, expect, test } from './support/fixtures';
import { button, field, rows } from './support/locators';
import { binary } from './support/node';

test('a redrive sends what it has previewed, and reports what it skips', async ({
  page,
  cluster,
}) => {
  await cluster.createTopic('tasks');
  await cluster.createTopic('dlq.tasks', {
    configs: { 'errors.deadletterqueue.group.enable': 'true' },
  });
  const configs = {
    'share.auto.offset.reset': 'earliest',
    'share.delivery.count.limit': '2',
    'errors.deadletterqueue.topic.name': 'dlq.tasks',
  };
  await cluster.api('PATCH', '/groups/doers/configs', { configs });
  const count = async (topic: string) =>
    (await cluster.api<Api.TopicSummary>('GET', `/topics/${topic}`)).records;
  // A member that cannot write its output releases the record.
  const consume =
    'exec "$0" consume tasks --share --group doers --count 1 --brokers "$1" >/dev/full';
  const fail = async (letters: number) => {
    await cluster.produce('tasks', [{ value: { format: 'text', data: 'poison' } }]);
    await expect(async () => {
      if ((await count('dlq.tasks')) === letters) return;
      spawnSync('sh', ['-c', consume, binary(), cluster.node(1).kafka], { timeout: 5000 });
      expect(await count('dlq.tasks')).toBe(letters);
    }).toPass();
  };
  await fail(1);
  await cluster.produce('dlq.tasks', [{}]);
  await fail(3);

  const dialog = page.getByRole('dialog');
  const submit = dialog.getByRole('button', { name: 'Redrive' });
  await page.goto('/ui/groups/doers');
  await button(page, 'Redrive').click();
  await field(page, 'Limit').fill('1');
  await expect(dialog).toContainText('1 record to redrive');
  await field(page, 'Limit').fill('');
  await expect(dialog).toContainText('2 records to redrive');
  await cluster.api('POST', '/groups/doers/redrive', { limit: 1 });
  await submit.click();
  await expect(dialog.getByRole('alert')).toContainText('was not applied');
  await expect(dialog).toContainText('1 record to redrive');
  await cluster.produce('dlq.tasks', [{}]);
  await submit.click();
  await expect(dialog).toContainText('Redrove 1 record');
  await expect(dialog).toContainText('1 record skipped as not being a dead letter');
  await checkPage(page, 'redrive-outcome');
  await button(page, 'Done').click();
  await expect(dialog).toBeHidden();
});

test('a quota for an unlikely name has a warning without flags or backticks', async ({
  page,
  cluster,
}) => {
  const dialog = page.getByRole('dialog');
  await page.goto('/ui/quotas');
  await button(page, 'Set quota').click();
  await field(page, 'Applies to').selectOption('Client id');
  await field(page, 'Client id').fill('<default>');
  await field(page, 'Produce').fill('10 potatoes');
  await button(page, 'Save').click();
  await expect(dialog.getByRole('alert').locator('code')).toHaveText('potatoes');
  await field(page, 'Produce').fill('10MB');
  await expect(dialog.getByRole('status')).toHaveText(/literally called.*default client-id$/);
  await button(page, 'Save').click();
  await expect(rows(page, 'Quotas')).toContainText(['literally called']);
  await checkPage(page, 'quota-warning');
  const limits = { producer_byte_rate: null };
  await cluster.api('PATCH', '/quotas', { entity: { 'client-id': '<default>' }, limits });
});
