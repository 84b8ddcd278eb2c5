// The path prefix of a reverse proxy. The node may never see it, so it says how much of the page's path is its own.

let prefix = '';

/** Empty, or a path without a final slash. */
export const pathPrefix = () => prefix;

/** The URL under which this browser reaches a path of the node. */
export const externalUrl = (path: string) => window.location.origin + prefix + path;

/** `pathname` without its last `depth` segments. As on the node, `%2F` separates segments too. */
export function prefixOf(pathname: string, depth: number): string {
  const segments = pathname.split(/\/|%2f/i).filter(Boolean);
  return ['', ...segments.slice(0, Math.max(0, segments.length - depth))].join('/');
}

/** Runs before the first request. Without a response, the prefix ends at the first `/ui`. */
export async function discoverPrefix() {
  const { href, pathname } = window.location;
  const options = { method: 'HEAD', cache: 'no-store', signal: AbortSignal.timeout(8000) } as const;
  const depth = (await fetch(href, options).catch(() => null))?.headers.get('X-Jangbu-Depth');
  prefix = prefixOf(depth ? pathname : pathname.replace(/\/ui(\/.*)?$/, ''), Number(depth ?? 0));
}
