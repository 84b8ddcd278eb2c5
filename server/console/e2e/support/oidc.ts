// An OpenID provider on loopback. It insists on PKCE and on the client's secret, and a code works once.
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { text } from 'node:stream/consumers';
import { freePort } from './node';
import { KEY_SET, token } from './oauth';

const CLIENT = { id: 'console', secret: 'client-secret-1' };

export class Provider {
  private readonly port = freePort();
  private readonly grants = new Map<string, URLSearchParams>();
  /** Another site than the nodes', as a real provider is. */
  readonly url = `http://127.0.0.2:${this.port}`;
  /** These replace claims of the ID tokens. */
  claims: object = {};
  /** The token endpoint fails with status 500 once this has resolved. */
  outage: Promise<void> | undefined;

  flags(secretFile: string): string[] {
    writeFileSync(secretFile, CLIENT.secret, { mode: 0o600 });
    const client = ['--oidc-client-id', CLIENT.id, '--oidc-client-secret-file', secretFile];
    return ['--oidc-issuer', this.url, ...client];
  }

  /** Listens while `run` runs. */
  async serve(run: () => Promise<void>) {
    const server = createServer((request, response) => void this.respond(request, response));
    await once(server.listen(this.port, '127.0.0.2'), 'listening');
    try {
      await run();
    } finally {
      this.claims = {};
      this.outage = undefined;
      server.close().closeAllConnections();
    }
  }

  private async respond(request: IncomingMessage, response: ServerResponse) {
    const { pathname, searchParams } = new URL(request.url ?? '', this.url);
    const json = (body: object | null) =>
      response
        .writeHead(body ? 200 : 400, { 'Content-Type': 'application/json' })
        .end(JSON.stringify(body ?? { error: 'invalid_grant' }));
    if (pathname === '/.well-known/openid-configuration') {
      json({
        issuer: this.url,
        authorization_endpoint: `${this.url}/authorize`,
        token_endpoint: `${this.url}/token`,
        jwks_uri: `${this.url}/keys`,
      });
    } else if (pathname === '/keys') {
      json(KEY_SET);
    } else if (pathname === '/token' && this.outage) {
      await this.outage;
      response.writeHead(500, { 'Content-Type': 'application/json' }).end('{}');
    } else if (pathname === '/token') {
      json(this.redeem(new URLSearchParams(await text(request)), request.headers.authorization));
    } else {
      response.writeHead(200, { 'Content-Type': 'text/html' }).end(this.consent(searchParams));
    }
  }

  private consent(request: URLSearchParams): string {
    const code = crypto.randomUUID();
    this.grants.set(code, request);
    const back = `${request.get('redirect_uri') ?? ''}?state=${request.get('state') ?? ''}`;
    return `<a href="${back}&code=${code}">Allow</a> <a href="${back}&error=access_denied">Deny</a>`;
  }

  private redeem(form: URLSearchParams, authorization: string | undefined): object | null {
    const code = form.get('code') ?? '';
    const grant = this.grants.get(code);
    this.grants.delete(code);
    const hash = createHash('sha256').update(form.get('code_verifier') ?? '');
    const isValid =
      authorization === `Basic ${btoa(`${CLIENT.id}:${CLIENT.secret}`)}` &&
      grant?.get('code_challenge_method') === 'S256' &&
      grant.get('code_challenge') === hash.digest('base64url') &&
      grant.get('redirect_uri') === form.get('redirect_uri') &&
      grant.get('scope')?.split(' ').includes('openid');
    if (!isValid) return null;
    const claims = { iss: this.url, aud: CLIENT.id, nonce: grant.get('nonce'), ...this.claims };
    return { access_token: 'unused', token_type: 'Bearer', id_token: token('dana', claims) };
  }
}
