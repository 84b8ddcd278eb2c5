// The console behind nginx, which sends each request to the next of three nodes.
import { readFileSync } from 'node:fs';
import { ADMIN, KEPT_PREFIX } from './support/cluster';
import { expect, screenshot, test as base } from './support/fixtures';
import { button, field, link, logIn, rows } from './support/locators';
import { Nginx } from './support/nginx';

const test = base.extend<{ nginx: Nginx }>({
  cluster: async ({ secured }, run) => {
    await run(secured);
    await secured.start();
  },
  nginx: async ({ origins }, run) => {
    const nginx = new Nginx();
    origins.push(nginx.http, nginx.https);
    await run(nginx);
    await nginx.stop();
  },
});
test.use({ ignoreHTTPSErrors: true });

const STRIPPED = 'location /kafka/ { proxy_pass http://nodes/; proxy_cookie_path / /kafka/; }';
const PROXIES = [
  { name: 'stripped', scheme: 'http', prefix: '/kafka', location: STRIPPED },
  {
    name: 'kept',
    scheme: 'https',
    prefix: KEPT_PREFIX,
    location: `location ${KEPT_PREFIX} { proxy_pass http://nodes; proxy_set_header Host $host; }`,
  },
  {
    name: 'announced',
    scheme: 'https',
    prefix: '/api/ui',
    location: `location /api/ui {
      proxy_pass http://nodes/;
      proxy_set_header Host $http_host;
      proxy_set_header X-Forwarded-Prefix /api/ui;
    }`,
  },
] as const;

for (const { name, scheme, prefix, location } of PROXIES) {
  test(`the console works under a prefix that is ${name}`, async ({ page, cluster, nginx }) => {
    const [root, subject] = [nginx[scheme] + prefix, `${name}/ui/50% é?.avsc`];
    await nginx.start(cluster, location);
    await cluster.createTopic(name);
    const versions = `/subjects/${encodeURIComponent(subject)}/versions`;
    await expect(() => cluster.registry('POST', versions, { schema: '"boolean"' })).toPass();

    await page.goto(root);
    await logIn(page, ADMIN);
    await link(page, 'Topics').click();
    expect(await page.context().cookies()).toMatchObject([
      { path: `${prefix}/`, secure: scheme === 'https', httpOnly: true },
    ]);
    await link(page, name).click();
    await button(page, 'Live').click();
    await expect(page).toHaveURL(`${root}/ui/topics/${name}/records?view=live`);
    await expect(page.getByText('Following')).toBeVisible();
    await cluster.produce(name, [{ value: { format: 'text', data: 'proxied' } }]);
    await rows(page, 'Records').getByRole('link').click();
    await page.reload();
    await expect(field(page, 'Value')).toHaveText('proxied');
    const download = page.waitForEvent('download');
    await button(page, 'Download the value').click();
    expect(readFileSync(await (await download).path(), 'utf8')).toBe('proxied');

    await page.goto(`${root}/ui/schemas/${encodeURIComponent(subject)}`);
    await expect(page.getByText('"boolean"')).toBeVisible();
    await screenshot(page, `proxy-${name}`);
    await button(page, 'Log out').click();
    await expect(button(page, 'Log in')).toBeVisible();
    await expect.poll(() => page.context().cookies()).toEqual([]);
    await cluster.api('DELETE', `/topics/${name}`);
  });
}

test('an operator logs in to a cluster without a quorum', async ({ page, cluster, nginx }) => {
  await nginx.start(cluster, STRIPPED);
  await Promise.all([cluster.node(2).kill(), cluster.node(3).kill()]);
  await page.goto(`${nginx.http}/kafka/`);
  await logIn(page, ADMIN);
  await expect(link(page, 'Broker 1').first()).toBeVisible();
  await expect(page.getByText(/quorum/i).first()).toBeVisible();
  await screenshot(page, 'proxy-no-quorum');
});
