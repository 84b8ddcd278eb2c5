// The specs share their clusters and kill nodes, so they run one at a time.
import { defineConfig } from '@playwright/test';
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';

const onPath = (process.env.PATH ?? '').split(delimiter).map((each) => join(each, 'chromium'));

export default defineConfig({
  testDir: 'e2e',
  testMatch: process.env.SCALE ? '*.bench.ts' : '*.spec.ts',
  workers: 1,
  forbidOnly: true,
  // These only bound a failure, so they leave room for a loaded machine.
  timeout: 300_000,
  expect: { timeout: 60_000, toPass: { timeout: 60_000, intervals: [100, 250] } },
  reporter: [['dot'], ['./e2e/support/reporter.ts']],
  use: {
    viewport: { width: 1280, height: 800 },
    actionTimeout: 60_000,
    screenshot: 'only-on-failure',
    launchOptions: {
      executablePath: process.env.CHROMIUM ?? onPath.find(existsSync),
      args: ['--disable-gpu', '--disable-quic'],
    },
  },
});
