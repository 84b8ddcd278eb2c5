// The balance card's verdict agrees with its figures.
import { expect, test } from './support/fixtures';

test('the balance card explains an imbalance that no move improves', async ({ page }) => {
  const broker = (id: number, bytes: number, share: number, isUneven: boolean) => ({
    id,
    replicas: 1,
    preferred_leaders: 1,
    bytes,
    share_bytes: share,
    imbalance_percent: Math.round((100 * bytes) / share) - 100,
    is_uneven: isUneven,
    is_over_disk_limit: false,
  });
  const show = async (unit: number, shortfall: string | null) => {
    await page.route('**/api/v1/cluster/balance', async (route) => {
      const real = (await (await route.fetch()).json()) as object;
      const brokers = [253, 24, 23].map((size, at) =>
        broker(at + 1, size * unit, 100 * unit, shortfall !== null),
      );
      const verdict = { goal: null, problem: null, is_balanced: shortfall === null, shortfall };
      await route.fulfill({ json: { ...real, ...verdict, brokers, silent_brokers: [] } });
    });
    await page.goto('/ui/brokers');
  };
  const table = page.getByRole('table', { name: 'Balance' });

  await show(1e9, 'broker 1 stays at +153% of its share, because of a reason');
  await expect(page.getByText('Unbalanced', { exact: true })).toBeVisible();
  await expect(page.getByText(/No move helps: broker 1 stays at/)).toBeVisible();
  await expect(table).toContainText('+153%');

  await show(1, null);
  await expect(page.getByText('Balanced', { exact: true })).toBeVisible();
  await expect(table).toContainText('+153 B');
  await expect(table).not.toContainText('%');
});
