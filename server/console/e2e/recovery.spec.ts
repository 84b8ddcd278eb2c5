// A recovery can be finished in the console: a long deleted topic is restored, and the backup is verified.
import type { RestorePoint } from '../src/api/types';
import { ADMIN } from './support/cluster';
import { checkPage, expect, test as base } from './support/fixtures';
import { button, field, link, logIn, rows } from './support/locators';

const test = base.extend({ cluster: ({ secured }, run) => run(secured) });

test('each topic of any point can be restored, and a verification lasts', async ({
  page,
  cluster,
}) => {
  const backUp = () => cluster.api<RestorePoint>('POST', '/cluster/backup/points');
  for (const data of ['first life', 'second life']) {
    await cluster.createTopic('reborn');
    await cluster.produce('reborn', [{ value: { format: 'text', data } }]);
    await backUp();
    await cluster.api('DELETE', '/topics/reborn');
  }
  await page.goto('/ui/backups');
  await logIn(page, ADMIN);
  await expect(rows(page, 'Restore points').first()).toBeVisible();
  const { id, time_ms } = await backUp();
  const row = rows(page, 'Restore points').filter({
    has: page.getByRole('cell', { name: String(id), exact: true }),
  });
  await expect(row).toContainText(`.${String(time_ms).slice(-3)} `);

  await button(page, 'Verify backup').click();
  await button(page, 'Verify').click();
  await expect(page.getByText('found no damage')).toBeVisible();

  const lives = page.getByRole('dialog').getByRole('button', { name: /^reborn until .* Deleted/ });
  for (const name of ['held', 'revived']) {
    await button(page, 'Restore topic').click();
    await expect(lives).toHaveCount(2);
    await lives.last().click();
    await field(page, 'Restore as').fill(name);
    await button(page, 'Restore').click();
    await expect(page.getByRole('dialog')).toBeHidden();
  }
  await cluster.api('DELETE', '/cluster/backup/restores/held');
  await link(page, 'revived').click();
  await expect(rows(page, 'Records')).toHaveText([/first life/]);

  await page.goto(`${cluster.node(2).url}/ui/backups`);
  await expect(rows(page, 'Failed restores').first()).toContainText(/held.*cancelled/);
  await expect(page.getByText('found no damage')).toBeVisible();
  await checkPage(page, 'backups-verified');
  await cluster.api('DELETE', '/topics/revived');
});
