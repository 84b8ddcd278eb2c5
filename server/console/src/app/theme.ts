// The chosen theme. Browsers may refuse storage; the choice then lasts for the page.
export type Theme = 'system' | 'light' | 'dark';

const KEY = 'jangbu.theme';

export function storedTheme(): Theme {
  try {
    const theme = localStorage.getItem(KEY);
    return theme === 'light' || theme === 'dark' ? theme : 'system';
  } catch {
    return 'system';
  }
}

export function applyTheme(theme: Theme) {
  document.documentElement.dataset.theme = theme;
  try {
    localStorage.setItem(KEY, theme);
  } catch {
    // See the header.
  }
}
