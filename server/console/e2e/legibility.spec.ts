// Pages stay readable when something is wrong: a broker is down, a topic was emptied, or a provider fails.
import { ADMIN } from './support/cluster';
import { expect, test } from './support/fixtures';
import { button, link, logIn } from './support/locators';

const secured = test.extend({
  cluster: ({ secured }, run) => secured.provider.serve(() => run(secured)),
  origins: ({ cluster }, run) => run([cluster.node(1).url, cluster.provider.url]),
});

test('with a broker down, the overview has few findings, the worst first', async ({
  page,
  cluster,
}) => {
  await cluster.createTopic('strict', { configs: { 'min.insync.replicas': '3' } });
  await cluster.commit('counted', 'strict', [0]);
  await cluster.inSync();
  await cluster.node(3).kill();
  await page.goto('/ui');
  const findings = page.locator('.health li');
  await expect(findings.first()).toContainText(/^CriticalMin insync/);
  await expect(findings.filter({ hasText: 'no report from broker 3' })).toHaveCount(1);
  await expect(async () => {
    const stat = await page.locator('.stat', { hasText: /^Partitions/ }).innerText();
    const [user, internal] = stat.match(/\d+/g) ?? [];
    const counted = new RegExp(
      `${user ?? ''} partitions? \\(and ${internal ?? ''} internal\\) under-`,
    );
    await expect(findings.filter({ hasText: counted })).toHaveCount(1, { timeout: 1000 });
  }).toPass();
  await cluster.api('DELETE', '/topics/strict');
  await cluster.start();
  await cluster.api('DELETE', '/groups/counted').catch(() => undefined);
});

test('an emptied topic does not look new', async ({ page, cluster }) => {
  await cluster.createTopic('emptied');
  await cluster.produce('emptied', [{ value: { format: 'text', data: 'gone' } }]);
  await cluster.cli('topic', 'trim', 'emptied', '--all');
  await page.goto('/ui/topics/emptied/records');
  await expect(page.getByText('No records left')).toBeVisible();
  await cluster.api('DELETE', '/topics/emptied');
});

secured('a failing provider is named, and a logout leaves the page', async ({ page, cluster }) => {
  let fail: () => void = () => undefined;
  cluster.provider.outage = new Promise((resolve) => (fail = resolve));
  await page.goto('/ui/acls');
  await button(page, 'Use single sign-on').click();
  await link(page, 'Allow').click();
  await expect(page.getByText('Waiting for the identity provider')).toBeVisible();
  fail();
  await expect(page.getByRole('alert')).toContainText('its token endpoint: HTTP status 500');

  await logIn(page, ADMIN);
  await link(page, 'ACLs').click();
  await button(page, 'Log out').click();
  await expect(page.getByRole('heading', { name: 'Log in' })).toBeVisible();
  await expect(page).toHaveURL('/ui');
});
