// What every spec gets: clusters, a page that must stay free of errors, and `checkPage`.
import { AxeBuilder } from '@axe-core/playwright';
import { test as base, expect, type BrowserContext, type Page } from '@playwright/test';
import { join } from 'node:path';
import { Cluster } from './cluster';

export { expect };

async function withCluster(secured: boolean, run: (cluster: Cluster) => Promise<void>) {
  const cluster = new Cluster(secured);
  try {
    await cluster.start();
    await run(cluster);
  } finally {
    await cluster.stop();
  }
}

/** Serves the bundle in `directory` instead of the one in the binary. */
async function serveBundle(context: BrowserContext, directory: string) {
  await context.route('**/assets/*', (route) =>
    route.fulfill({ path: join(directory, route.request().url().split('/').at(-1) ?? '') }),
  );
}

/** Collects uncaught errors, CSP violations, native dialogs and requests to other origins. */
function watch(page: Page, origins: string[]): string[] {
  const problems: string[] = [];
  page.on('pageerror', (error) => problems.push(`uncaught: ${error.message}`));
  page.on('dialog', (dialog) => {
    problems.push(`dialog: ${dialog.message()}`);
    void dialog.dismiss();
  });
  page.on('console', (message) => {
    const isHttpError = message.text().startsWith('Failed to load resource');
    if (message.type() === 'error' && !isHttpError) problems.push(`console: ${message.text()}`);
  });
  page.on('request', (request) => {
    const isForeign = !origins.includes(new URL(request.url()).origin);
    if (isForeign) problems.push(`request: ${request.url()}`);
  });
  return problems;
}

export const test = base.extend<
  { cluster: Cluster; origins: string[] },
  { open: Cluster; secured: Cluster }
>({
  // eslint-disable-next-line no-empty-pattern -- Playwright reads dependencies from the pattern
  open: [({}, run) => withCluster(false, run), { scope: 'worker', timeout: 300_000 }],
  // eslint-disable-next-line no-empty-pattern -- as above
  secured: [({}, run) => withCluster(true, run), { scope: 'worker', timeout: 300_000 }],
  cluster: async ({ open }, run) => {
    await run(open);
    await open.stopClients();
    await open.start();
  },
  baseURL: ({ cluster }, run) => run(cluster.node(1).url),
  origins: ({ cluster }, run) => run(cluster.nodes.map(({ url }) => url)),
  page: async ({ page, context, origins }, run) => {
    if (process.env.CONSOLE_DIST) await serveBundle(context, process.env.CONSOLE_DIST);
    const problems = watch(page, origins);
    await run(page);
    expect(problems).toEqual([]);
  },
});

export async function screenshot(page: Page, name: string) {
  const directory = process.env.SCREENSHOTS;
  if (directory) await page.screenshot({ path: join(directory, `${name}.png`), caret: 'initial' });
}

/** Runs axe in both themes, and checks that the page fits a phone. */
export async function checkPage(page: Page, name: string) {
  await expect(page.locator('.loading')).toHaveCount(0);
  for (const colorScheme of ['dark', 'light'] as const) {
    await page.emulateMedia({ colorScheme });
    await screenshot(page, `${name}-${colorScheme}`);
    // Only contrast differs between the themes. Preloading would fetch what the CSP forbids.
    const axe = new AxeBuilder({ page }).setLegacyMode().options({ preload: false });
    if (colorScheme === 'dark') axe.withRules('color-contrast');
    const found = (await axe.analyze()).violations.flatMap(({ id, nodes }) =>
      nodes.map((node) => `${id}: ${node.html}: ${node.failureSummary ?? ''}`),
    );
    expect.soft(found, `axe on ${name}, ${colorScheme}`).toEqual([]);
  }
  const size = page.viewportSize();
  await page.setViewportSize({ width: 375, height: 760 });
  await screenshot(page, `${name}-phone`);
  const width = await page.evaluate(() => document.documentElement.scrollWidth);
  expect.soft(width, `width of ${name} on a phone`).toBeLessThanOrEqual(375);
  if (size) await page.setViewportSize(size);
}

/** Types `name` into the open confirmation and submits it. */
export async function confirmByName(page: Page, name: string) {
  const submit = page.getByRole('dialog').locator('[type=submit]');
  await expect(submit).toBeDisabled();
  await page.getByLabel('Type the name to confirm').fill(name);
  await submit.click();
}
