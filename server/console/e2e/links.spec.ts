// A cluster link: its state, its lag and its problems.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { checkPage, expect, test } from './support/fixtures';
import { binary, Node } from './support/node';

test('a link shows the lag of its mirrors', async ({ page, cluster }) => {
  const directory = mkdtempSync(join(tmpdir(), 'jangbu-source-'));
  const source = new Node(1, join(directory, 'node'), ({ kafka }) => ['--listen', kafka]);
  const produce = (input: string) =>
    execFileSync(binary(), ['produce', 'mirrored', '--brokers', source.kafka], { input });
  try {
    await source.start();
    produce('a\n');
    await page.goto('/ui/links');
    await expect(page.getByText('No cluster links')).toBeVisible();
    await cluster.cli('link', 'create', 'old', '--source', source.kafka, '--skip', 'schemas');
    const cells = page.getByRole('row').filter({ hasText: 'mirrored' }).getByRole('cell');
    await expect(cells).toContainText(['mirrored', 'Mirroring', '1', /^0$/]);
    await cluster.cli('link', 'pause', 'old');
    produce('b\nc\n');
    await expect(cells).toContainText(['mirrored', 'Paused', '1', /^2$/]);
    await checkPage(page, 'links');
    await cluster.cli('link', 'delete', 'old', '--force');
    await cluster.cli('topic', 'delete', 'mirrored');
  } finally {
    await source.kill();
    rmSync(directory, { recursive: true, force: true });
  }
});
