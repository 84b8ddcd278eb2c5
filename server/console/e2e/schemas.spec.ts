// The schema registry: registering, comparing, checking and deleting.
import type { Page } from '@playwright/test';
import { checkPage, confirmByName, expect, test } from './support/fixtures';
import { button, field, link } from './support/locators';

const editor = (page: Page) => page.getByRole('textbox', { name: 'Schema', exact: true });

const avro = (...fields: object[]) =>
  JSON.stringify({
    type: 'record',
    name: 'Payment',
    fields: [{ name: 'id', type: 'long' }, ...fields],
  });

test('a schema is registered, checked and compared with its last version', async ({ page }) => {
  await page.goto('/ui/schemas');
  await button(page, 'Register schema').click();
  await page.getByLabel('Subject', { exact: true }).fill('payments-value');
  await editor(page).fill(avro());
  await button(page, 'Register').click();
  await expect(page.getByLabel('Schema text')).toContainText('"name": "Payment"');
  await checkPage(page, 'subject');

  await button(page, 'New version').click();
  await editor(page).fill(avro({ name: 'price', type: 'int' }));
  await button(page, 'Check compatibility').click();
  await expect(page.getByRole('alert')).toContainText('READER_FIELD_MISSING_DEFAULT_VALUE');
  await checkPage(page, 'schema-check');
  await editor(page).fill(avro({ name: 'price', type: 'int', default: 0 }));
  await expect(page.getByRole('alert')).toHaveCount(0);
  await button(page, 'Check compatibility').click();
  await expect(page.getByText('The schema is compatible.')).toBeVisible();
  await button(page, 'Register').click();
  await expect(page.getByRole('heading', { name: 'Version 2' })).toBeVisible();

  await page.getByLabel('Compare with').selectOption('1');
  await expect(page.locator('ins', { hasText: '"price"' })).toBeVisible();
  await checkPage(page, 'schema-diff');
  await page.goto('/ui/schemas?q=PAYMENTS');
  await expect(page.getByRole('row', { name: /payments-value Avro 2/ })).toBeVisible();
  await checkPage(page, 'schemas');
});

test('a subject gets its own compatibility level, and loses it', async ({ page, cluster }) => {
  await cluster.registry('POST', '/subjects/levels/versions', { schema: avro() });
  await page.goto('/ui/schemas/levels');
  for (const [choice, effective] of [
    ['FULL', 'FULL'],
    ['', 'BACKWARD'],
  ] as const) {
    await button(page, 'Change the compatibility level').click();
    await page.getByLabel('Level', { exact: true }).selectOption(choice);
    await button(page, 'Save').click();
    await expect(page.locator('.schema-level .badge')).toHaveText(effective);
  }
});

test('a version and then a subject with markup in its name are deleted', async ({
  page,
  cluster,
}) => {
  const subject = '<img src=x onerror=alert(1)>/a';
  const versions = `/subjects/${encodeURIComponent(subject)}/versions`;
  await cluster.registry('POST', versions, { schema: avro() });
  await cluster.registry('POST', versions, {
    schema: avro({ name: 'a', type: 'int', default: 1 }),
  });
  await page.goto('/ui/schemas');
  await page.getByRole('link', { name: subject }).click();
  await button(page, 'Delete this version').click();
  await confirmByName(page, subject);
  await expect(page.getByRole('heading', { name: 'Version 1' })).toBeVisible();
  await expect(field(page, 'Version')).toContainText('Version 2 (deleted)');
  await button(page, 'Delete').click();
  await page.getByLabel('Delete permanently').check();
  await confirmByName(page, subject);
  await expect(page).toHaveURL('/ui/schemas');
  expect(await cluster.registry('GET', '/subjects?deleted=true')).not.toContain(subject);
});

test('a soft-deleted subject is listed on request, and purged', async ({ page, cluster }) => {
  await cluster.registry('POST', '/subjects/retired/versions', { schema: avro() });
  await page.goto('/ui/schemas/retired');
  await button(page, 'Delete').click();
  await confirmByName(page, 'retired');
  await page.getByLabel('Search subjects').fill('retired');
  await expect(page.getByText('No subjects match')).toBeVisible();
  await field(page, 'Deleted subjects').check();
  await expect(page.getByRole('row', { name: /retired Deleted Avro 1/ })).toBeVisible();
  await link(page, 'retired').click();
  await expect(field(page, 'Schema text')).toContainText('Payment');
  await checkPage(page, 'subject-deleted');
  await button(page, 'Delete permanently').click();
  await confirmByName(page, 'retired');
  await expect(page).toHaveURL('/ui/schemas');
  expect(await cluster.registry('GET', '/subjects?deleted=true')).not.toContain('retired');
});

test('Protobuf and XML schemas are highlighted', async ({ page, cluster }) => {
  const element = '<xs:element name="order" type="xs:string"/>';
  const xml = `<xs:schema xmlns:xs="http://www.w3.org/2001/XMLSchema">${element}</xs:schema>`;
  for (const [schemaType, schema, token] of [
    ['PROTOBUF', 'syntax = "proto3"; message Order { string item = 1; }', 'message'],
    ['XML', xml, '"order"'],
  ] as const) {
    await cluster.registry('POST', `/subjects/${schemaType}/versions`, { schemaType, schema });
    await page.goto(`/ui/schemas/${schemaType}`);
    await expect(field(page, 'Schema text').getByText(token, { exact: true })).toBeVisible();
  }
});

test('a read-only node checks schemas but does not register them', async ({ page, cluster }) => {
  await cluster.registry('POST', '/subjects/frozen/versions', { schema: avro() });
  await page.goto(`${cluster.readOnlyUrl}/ui/schemas/frozen`);
  await button(page, 'Check a schema').click();
  await button(page, 'Check compatibility').click();
  await expect(page.getByText('The schema is compatible.')).toBeVisible();
  await expect(page.locator('button', { hasText: /Register|Delete/ })).toHaveCount(0);
});
