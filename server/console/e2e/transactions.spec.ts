// An open transaction: its records, and aborting it.
import { checkPage, confirmByName, expect, screenshot, test } from './support/fixtures';
import { rows } from './support/locators';

test('an open transaction is listed and aborted', async ({ page, cluster }) => {
  const id = 'ledger/<b>1</b>';
  await cluster.createTopic('ledger');
  await cluster.openTransaction(id, 'ledger');
  await page.goto('/ui/topics/ledger/records');
  await expect(page.getByText('No records yet')).toBeVisible();
  const notice = page.getByText('An open transaction hides');
  await expect(notice).toBeVisible();
  await screenshot(page, 'records-hidden');
  await page.goto('/ui/topics/ledger/records?partition=0');
  await expect(page.getByText('from offset 0 on')).toBeVisible();
  await page.getByLabel('Include uncommitted').check();
  await expect(notice).toBeHidden();
  await expect(async () => {
    await page.getByRole('button', { name: 'Reload from the start' }).click();
    expect(await rows(page, 'Records').allTextContents()).toContainEqual(
      expect.stringContaining('uncommitted'),
    );
  }).toPass();

  const row = page.getByRole('row').filter({ hasText: id });
  await page.goto(`${cluster.readOnlyUrl}/ui/transactions`);
  await expect(row).toContainText('Ongoing');
  await expect(row.getByRole('button')).toHaveCount(0);

  await page.goto('/ui/transactions');
  await expect(row).toContainText('Ongoing');
  await checkPage(page, 'transactions');
  await row.getByRole('button', { name: 'Abort' }).click();
  await confirmByName(page, id);
  await expect(row).toContainText('CompleteAbort');
  await page.getByLabel('State').selectOption('Ongoing');
  await expect(row).toHaveCount(0);
});
