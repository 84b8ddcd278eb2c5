// A dialog sends once, stays until its response, and shows only current results.
import type * as Api from '../src/api/types';
import { expect, test } from './support/fixtures';
import { button, field } from './support/locators';

test('a slow write is sent once, and cannot be left', async ({ page, cluster }) => {
  await cluster.createTopic('once');
  const held: (() => Promise<void>)[] = [];
  await page.route('**/api/v1/topics/once/records', (route) => {
    held.push(() => route.continue());
  });
  await page.goto('/ui/topics/once/records');
  await button(page, 'Produce').click();
  await field(page, 'Key').fill('k');
  await page.locator('dialog form').evaluate((form: HTMLFormElement) => {
    form.requestSubmit();
    form.requestSubmit();
  });
  for (const control of [button(page, 'Cancel'), button(page, 'Close'), field(page, 'Key')]) {
    await expect(control).toBeDisabled();
  }
  await page.keyboard.press('Escape');
  await page.keyboard.press('Escape');
  await expect(page.getByRole('dialog')).toBeVisible();
  expect(held).toHaveLength(1);
  await held[0]?.();
  await expect(page.getByRole('dialog')).toBeHidden();

  await page.unrouteAll();
  await button(page, 'Produce').click();
  await field(page, 'Key').fill('k');
  await field(page, 'Key').press('Enter');
  await expect(page.getByText('at offset 1')).toBeVisible();
  expect((await cluster.api<Api.TopicSummary>('GET', '/topics/once')).records).toBe(2);
});

test('a result is in sight on a small screen, until an input changes', async ({
  page,
  cluster,
}) => {
  const editor = page.getByRole('textbox', { name: 'Schema', exact: true });
  for (const schema of ['"int"', '"long"']) {
    await cluster.registry('POST', '/subjects/sighted/versions', { schema });
  }
  await page.setViewportSize({ width: 1366, height: 650 });
  await page.goto('/ui/schemas/sighted');
  await button(page, 'New version').click();
  await editor.fill('"boolean"');
  await button(page, 'Register').click();
  await expect(page.getByRole('alert')).toBeInViewport({ ratio: 1 });
  await editor.fill('"double"');
  await expect(page.getByRole('alert')).toHaveCount(0);
  await button(page, 'Check compatibility').click();
  await expect(page.getByText('The schema is compatible.')).toBeInViewport({ ratio: 1 });
  await editor.fill('"int"');
  await expect(page.getByText('The schema is compatible.')).toBeHidden();
  await button(page, 'Register').click();
  await expect(page.getByText('already version 1; nothing was added')).toBeVisible();
});
