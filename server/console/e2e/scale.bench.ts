// The time from opening each page until its data is shown, in a large cluster. See docs/reference/console.md.
import type { Page } from '@playwright/test';
import type * as Api from '../src/api/types';
import type { Cluster } from './support/cluster';
import { expect, test } from './support/fixtures';

const scaled = (count: number) => Math.ceil(count * Number(process.env.SCALE));

/** Besides these, there is one topic and one group named `wide`. */
const TOPICS = scaled(1999);
const GROUPS = scaled(999);
const TOPIC_PARTITIONS = 4;
const WIDE_PARTITIONS = scaled(2004);
const ROUNDS = 5;
const WRITERS = 8;
const SETTLE = { timeout: 600_000 };

/** Each page with an element that it shows once it has its data. */
const PAGES = [
  ['', '.health'],
  ['/brokers', 'td'],
  ['/brokers/2', 'td'],
  ['/topics', 'td'],
  ['/topics?sort=size&order=desc', 'td'],
  ['/topics/topic-0/records', 'td'],
  ['/topics/topic-0/consumers', 'td'],
  ['/topics/topic-0/configs', 'td'],
  ['/topics/wide/records', 'td'],
  ['/topics/wide/partitions', 'td'],
  ['/groups', 'td'],
  ['/groups?sort=lag&order=desc', 'td'],
  ['/groups/group-0', 'td'],
  ['/groups/wide', 'td'],
  ['/schemas', '.state'],
  ['/transactions', '.state'],
] as const;

async function repeat(count: number, write: (index: number) => Promise<unknown>) {
  let next = 0;
  const writer = async () => {
    while (next < count) {
      const index = next++;
      await expect(() => write(index)).toPass(SETTLE);
    }
  };
  await Promise.all(Array.from({ length: WRITERS }, writer));
}

async function seed(cluster: Cluster) {
  // A creation that has timed out may have taken effect.
  const create = (name: string, partitions: number) =>
    cluster
      .api('POST', '/topics', { name, partitions })
      .catch(() => cluster.api('GET', `/topics/${name}`));
  const commit = (group: string, topic: string) =>
    cluster.api('POST', `/groups/${group}/offsets/reset`, { to: 'earliest', topic });
  const records = Array.from({ length: 2000 }, (_, id): Api.NewRecord => {
    const data = JSON.stringify({ id, status: 'paid' });
    return { key: { format: 'text', data: `key-${id}` }, value: { format: 'json', data } };
  });
  console.log(`creating ${TOPICS + 1} topics`);
  await repeat(TOPICS, (index) => create(`topic-${index}`, TOPIC_PARTITIONS));
  await repeat(1, () => create('wide', WIDE_PARTITIONS));
  await cluster.inSync(SETTLE);
  console.log(`creating ${GROUPS + 1} groups`);
  await repeat(GROUPS, (index) => commit(`group-${index}`, `topic-${index}`));
  await repeat(1, () => commit('wide', 'wide'));
  await repeat(2, (index) => cluster.produce(index ? 'wide' : 'topic-0', records));
  await cluster.inSync(SETTLE);
}

/** Milliseconds from the start of the navigation, by the page's clock. */
async function open(page: Page, url: string, selector: string): Promise<number> {
  await page.goto('about:blank');
  await page.goto(url, { waitUntil: 'commit' });
  const shown = await page.waitForFunction(
    (ready) =>
      document.querySelector(ready) && !document.querySelector('.loading') && performance.now(),
    selector,
  );
  const ms = Number(await shown.jsonValue());
  expect
    .soft(await page.locator('[role=alert], .alert.tone-warning').allInnerTexts(), url)
    .toEqual([]);
  return Math.round(ms);
}

test('page load times', async ({ page, cluster }) => {
  test.setTimeout(0);
  await seed(cluster);
  const { topics, partitions } = await cluster.api<Api.Cluster>('GET', '/cluster');
  const groups = (await cluster.api<Api.Page<Api.GroupSummary>>('GET', '/groups')).total;
  // The browser's start is not part of any page.
  await open(page, '/ui/users', '.state');
  console.log(`\n${topics} topics, ${partitions} partitions, ${groups} groups\n`);
  console.log('| Page | Median | Slowest | DOM elements |\n|---|--:|--:|--:|');
  for (const [path, selector] of PAGES) {
    const times: number[] = [];
    for (let round = 0; round < ROUNDS; round++) {
      times.push(await open(page, `${cluster.node((round % 3) + 1).url}/ui${path}`, selector));
    }
    times.sort((a, b) => a - b);
    const figures = [times[ROUNDS >> 1], times.at(-1)].join(' ms | ');
    console.log(`| \`/ui${path}\` | ${figures} ms | ${await page.locator('*').count()} |`);
  }
});
