// Login, users and ACLs on a cluster that enforces them.
import { ADMIN } from './support/cluster';
import { checkPage, confirmByName, expect, screenshot, test as base } from './support/fixtures';
import { button, field, link, logIn, rows } from './support/locators';
import { token } from './support/oauth';

const test = base.extend({ cluster: ({ secured }, run) => run(secured) });

test('a link survives the login, and a logout ends the session', async ({ page }) => {
  await page.goto('/ui/users?q=adm');
  await logIn(page, { user: 'admin', password: 'mistyped' });
  await expect(page.getByRole('alert')).toBeVisible();
  await checkPage(page, 'login');
  await logIn(page, ADMIN);
  await expect(page.getByRole('row', { name: /admin Super user/ })).toBeVisible();
  expect(await page.evaluate(() => document.cookie)).toBe('');
  await page.getByRole('button', { name: 'Log out' }).click();
  await expect(page.getByRole('heading', { name: 'Log in' })).toBeVisible();
  await page.reload();
  await expect(page.getByRole('heading', { name: 'Log in' })).toBeVisible();
});

test('a user and its ACL are created and deleted', async ({ page }) => {
  const name = '<b>team/a</b>';
  const submit = page.getByRole('button', { name: 'Create', exact: true });
  await page.goto('/ui/users');
  await logIn(page, ADMIN);
  await page.getByRole('button', { name: 'Create user' }).click();
  await page.getByLabel('Name', { exact: true }).fill('admin');
  await page.getByLabel('Password', { exact: true }).fill('team-password-1');
  await page.getByLabel('Repeat the password').fill('team-password-1');
  await submit.click();
  await expect(page.getByRole('alert')).toContainText('already exists');
  await page.getByLabel('Name', { exact: true }).fill(name);
  await submit.click();
  const user = page.getByRole('row', { name });
  await expect(user).toBeVisible();
  await checkPage(page, 'users');

  await user.getByRole('link', { name: 'View ACLs' }).click();
  await page.getByRole('button', { name: 'Create ACL' }).click();
  await page.getByLabel('Resource name').fill('orders.');
  await page.getByLabel('Pattern').selectOption('prefixed');
  await checkPage(page, 'acl-create');
  await submit.click();
  await expect(page.getByRole('row', { name })).toContainText(/Allow.*Read.*orders\..*Prefix/);
  await checkPage(page, 'acls');
  await page.getByRole('button', { name: 'Delete ACL' }).click();
  await confirmByName(page, `User:${name}`);
  await expect(page.getByText('No ACL matches')).toBeVisible();

  await page.getByRole('link', { name: 'Users' }).click();
  await page.getByRole('button', { name: `Delete ${name}` }).click();
  await confirmByName(page, name);
  await expect(page.getByRole('dialog')).toBeHidden();
  await expect(user).toBeHidden();
});

test('a user sees what its ACLs allow, until its password changes', async ({ page, cluster }) => {
  const reader = { user: 'reader', password: 'reader-password-1' };
  await cluster.api('PUT', '/users/reader', { password: reader.password });
  await cluster.createTopic('shared');
  await cluster.createTopic('private');
  const acl = {
    principal: 'User:reader',
    host: '*',
    resource_type: 'topic',
    resource_name: 'shared',
    pattern: 'literal',
    operation: 'read',
    permission: 'allow',
  };
  await cluster.api('POST', '/acls', acl);
  const names = page.getByRole('table', { name: 'Topics' }).getByRole('link');
  await page.goto('/ui/topics');
  await logIn(page, ADMIN);
  await expect(names).toHaveText(['private', 'shared']);
  await page.getByRole('button', { name: 'Log out' }).click();
  await logIn(page, reader);
  await link(page, 'Topics').click();
  await expect(page).toHaveURL(/topics$/);
  await expect(names.first()).toBeVisible();
  expect(await names.allTextContents()).toEqual(['shared']);

  await expect(button(page, 'Create topic')).toBeDisabled();
  await link(page, 'shared').click();
  await expect(button(page, 'Produce')).toBeDisabled();
  await expect(button(page, 'Produce')).toHaveAttribute('title', /Write .* on topic shared/);
  await expect(button(page, 'Delete topic')).toBeDisabled();
  await screenshot(page, 'topic-restricted');
  await cluster.api('POST', '/acls', { ...acl, operation: 'write' });
  await expect(button(page, 'Produce')).toBeEnabled();
  await link(page, 'Partitions').click();
  await expect(button(page, 'Add partitions')).toHaveAttribute('title', /Alter permission/);
  await page.goto('/ui/users');
  await expect(button(page, 'Create user')).toBeDisabled();
  await page.goto('/ui/topics/private/records');
  await expect(page.getByText('Not authorized', { exact: true })).toBeVisible();

  await page.goto('/ui/topics/shared/records?view=live');
  await expect(page.getByText('Following')).toBeVisible();
  await cluster.produce('shared', [{ value: { format: 'text', data: 'secret' } }]);
  await expect(rows(page, 'Records')).toHaveText([/secret/]);
  await cluster.api('PUT', '/users/reader', { password: 'reader-password-2' });
  await expect(page.getByRole('heading', { name: 'Log in' })).toBeVisible();
  await expect(page.getByText('Your session has ended')).toBeVisible();
  await logIn(page, { ...reader, password: 'reader-password-2' });
  await expect(page.getByText('Following')).toBeVisible();
});

test('a token logs in, and the session outlasts its node', async ({ page, cluster }) => {
  await page.goto('/ui/groups');
  await button(page, 'OAuth token').click();
  await field(page, 'Token').fill(`${token('carol')}\n`);
  await button(page, 'Log in').click();
  await expect(page.getByText('carol')).toBeVisible();
  await page.goto(`${cluster.node(2).url}/ui/groups`);
  await expect(page.getByText('carol')).toBeVisible();
  await cluster.node(1).kill();
  await page.reload();
  await expect(page.getByText('carol')).toBeVisible();
  await cluster.start();
});
