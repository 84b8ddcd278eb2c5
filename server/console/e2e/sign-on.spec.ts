// Single sign-on through a provider on loopback.
import { KEPT_PREFIX } from './support/cluster';
import { checkPage, expect, test as base } from './support/fixtures';
import { button, link } from './support/locators';

const test = base.extend({
  cluster: ({ secured }, run) => secured.provider.serve(() => run(secured)),
  origins: ({ cluster }, run) => run([cluster.node(1).url, cluster.provider.url]),
});

for (const prefix of ['', KEPT_PREFIX]) {
  test(`a sign-on returns to the requested page under "${prefix}"`, async ({ page, cluster }) => {
    await page.goto(`${prefix}/ui/topics?q=a`);
    await button(page, 'Use single sign-on').click();
    await link(page, 'Allow').click();
    await expect(page).toHaveURL(`${prefix}/ui/topics?q=a`);
    await expect(page.getByText('dana')).toBeVisible();
    await expect(button(page, 'Create topic').first()).toBeDisabled();
    expect(cluster.node(1).log).toMatch(/User:dana.*open_session|open_session.*User:dana/);
    await button(page, 'Log out').click();
    await expect(page.getByRole('heading', { name: 'Log in' })).toBeVisible();
  });
}

test('a refused, foreign or replayed response opens no session', async ({ page, cluster }) => {
  const alert = page.getByRole('alert');
  const begin = () => button(page, 'Use single sign-on').click();
  await page.goto('/ui');
  await begin();
  await link(page, 'Deny').click();
  await expect(alert).toContainText('access_denied');
  await checkPage(page, 'sign-on');

  for (const [claims, reason] of [
    [{ nonce: 'other' }, /another sign-on/],
    [{ aud: 'other' }, /audience/],
    [{ iss: 'https://other.example' }, /issuer/],
    [{ exp: 1 }, /expired/],
  ] as const) {
    cluster.provider.claims = claims;
    await begin();
    await link(page, 'Allow').click();
    await expect(alert).toContainText(reason);
  }
  cluster.provider.claims = {};

  await begin();
  const response = (await link(page, 'Allow').getAttribute('href')) ?? '';
  await page.goto(response.replace('state=', 'state=x'));
  await expect(alert).toContainText('did not begin the sign-on');
  await page.goto(response);
  await button(page, 'Log out').click();
  await expect(page.getByRole('heading', { name: 'Log in' })).toBeVisible();
  await page.goto(response);
  await expect(alert).toContainText('did not begin the sign-on');
});
