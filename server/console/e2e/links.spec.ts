// A cluster link: its state, its lag and its actions.
import { checkPage, confirmByName, expect, test } from './support/fixtures';
import { button, field, rows } from './support/locators';
import { withSource } from './support/node';

test('a link is created, paused, promoted and deleted', async ({ page, cluster }) => {
  await withSource(async (source, cli) => {
    cli(['produce', 'mirrored'], 'a\n');
    cli(['consume', 'mirrored', '--group', 'copied', '--from-beginning']);
    await page.goto('/ui/links');
    await expect(page.getByText('No cluster links')).toBeVisible();
    await button(page, 'Create link').click();
    await field(page, 'Name').fill('old');
    await field(page, 'Source').fill(source);
    await field(page, 'Leave out the schemas').check();
    await field(page, 'Topics').fill('mirrored absent');
    await button(page, 'Create').click();
    await expect(page.getByRole('dialog')).toContainText('because of 1 obstacle');
    await field(page, 'Waive unmatched-filter:absent').check();
    await button(page, 'Create').click();
    const cells = rows(page, 'Topics of old').filter({ hasText: 'mirrored' }).getByRole('cell');
    await expect(cells).toContainText(['mirrored', 'Mirroring', '1', /^0$/]);
    await expect(async () => {
      await page.goto('/ui/groups/copied');
      await expect(page.getByText('This group is read-only.')).toBeVisible({ timeout: 2000 });
    }).toPass();
    await expect(button(page, 'Reset offsets')).toBeHidden();
    await page.getByRole('link', { name: 'old', exact: true }).click();
    await button(page, 'Pause').click();
    await expect(cells).toContainText(['mirrored', 'Paused']);
    cli(['produce', 'mirrored'], 'b\nc\n');
    await expect(cells).toContainText(['mirrored', 'Paused', '1', /^2$/]);
    await checkPage(page, 'links');
    await button(page, 'Fail over').click();
    await expect(page.getByRole('dialog')).toContainText('The last known lag is 2 records');
    await expect(page.getByRole('dialog')).toContainText('is paused, and lags by 2 records');
    await button(page, 'Cancel').click();
    await button(page, 'Resume').click();
    await expect(cells).toContainText(['mirrored', 'Mirroring']);
    for (const action of ['Promote', 'Delete']) {
      await button(page, action).click();
      await confirmByName(page, 'old');
      await expect(page.getByRole('dialog')).toBeHidden();
    }
    await expect(page.getByText('No cluster links')).toBeVisible();
    expect(await cluster.cli('consume', 'mirrored', '--from-beginning')).toBe('a\nb\nc\n');
    await cluster.cli('group', 'delete', 'copied');
    await cluster.cli('topic', 'delete', 'mirrored');
  });
});
