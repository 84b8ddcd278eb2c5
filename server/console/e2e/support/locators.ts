// Elements by their exact accessible names.
import type { Page } from '@playwright/test';

export const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });
export const link = (page: Page, name: string) => page.getByRole('link', { name, exact: true });
export const field = (page: Page, label: string) => page.getByLabel(label, { exact: true });
export const rows = (page: Page, table: string) =>
  page.getByRole('table', { name: table, exact: true }).locator('tbody tr');

/** What a datetime-local input takes for Unix milliseconds. */
export function localTime(ms: number): string {
  const local = new Date(ms - new Date(ms).getTimezoneOffset() * 60_000);
  return local.toISOString().slice(0, 19).replace(/:00$/, '');
}

export async function logIn(page: Page, { user, password }: { user: string; password: string }) {
  await field(page, 'User').fill(user);
  await field(page, 'Password').fill(password);
  await button(page, 'Log in').click();
}
