// Single sign-on. The browser leaves for the provider, which sends it back to the login page with a code.
import { api } from '../api/client';
import { externalUrl, pathPrefix } from '../api/prefix';
import type { SignOn } from '../api/types';
import { links } from '../lib/url';

const RETURN_KEY = 'jangbu-return';

let failure: unknown = null;

/** Why the sign-on from which this page load returned has failed. */
export const signOnFailure = () => failure;

export async function beginSignOn() {
  const redirect_uri = externalUrl(links.login);
  const { url } = await api.post<SignOn>('/session/oidc', { redirect_uri });
  const { pathname, search } = window.location;
  sessionStorage.setItem(RETURN_KEY, pathname.slice(pathPrefix().length) + search);
  window.location.assign(url);
}

/** Runs before the router starts, and replaces the provider's response in the URL with the page that was requested. */
export async function finishSignOn(onWait: () => void) {
  const response = new URLSearchParams(window.location.search);
  const [code, state] = [response.get('code'), response.get('state')];
  if (window.location.pathname !== pathPrefix() + links.login || state === null) return;
  const requested = sessionStorage.getItem(RETURN_KEY);
  sessionStorage.removeItem(RETURN_KEY);
  try {
    if (code === null) {
      // Anyone can make a link with an error, so the provider's own description is not shown.
      const reason = /^[a-z_]{1,40}$/.exec(response.get('error') ?? '')?.[0] ?? 'no reason given';
      throw new Error(`the identity provider refused the sign-on (${reason})`);
    }
    onWait();
    await api.put('/session/oidc', { code, state, redirect_uri: externalUrl(links.login) });
  } catch (error) {
    failure = error;
  }
  const page = failure ? links.login : (requested ?? links.overview);
  window.history.replaceState(null, '', externalUrl(page));
}
