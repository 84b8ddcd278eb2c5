// nginx on loopback, which spreads requests over a cluster. scripts/test-console sets $NGINX_BINARY.
import { expect } from '@playwright/test';
import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Cluster } from './cluster';
import { freePort, kill } from './node';

const CERTIFICATE =
  'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=proxy -keyout key.pem -out cert.pem';
const MODULES = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'];

export class Nginx {
  readonly http = `http://127.0.0.1:${freePort()}`;
  readonly https = `https://127.0.0.1:${freePort()}`;
  private readonly directory = mkdtempSync(join(tmpdir(), 'jangbu-nginx-'));
  private child: ChildProcess | undefined;

  /** `locations` pass requests to the upstream `nodes`. */
  async start(cluster: Cluster, locations: string) {
    const { directory } = this;
    execFileSync('openssl', CERTIFICATE.split(' '), { cwd: directory, stdio: 'pipe' });
    const servers = cluster.nodes.map(({ url }) => `server ${new URL(url).host} max_fails=0;`);
    const config = `daemon off; master_process off; pid nginx.pid; error_log stderr crit;
      events {}
      http {
        access_log off;
        ${MODULES.map((name) => `${name}_temp_path ${name};`).join(' ')}
        upstream nodes { ${servers.join(' ')} }
        server {
          listen ${new URL(this.http).host};
          listen ${new URL(this.https).host} ssl http2;
          ssl_certificate cert.pem;
          ssl_certificate_key key.pem;
          location / { return 418; }
          ${locations}
        }
      }`;
    writeFileSync(join(directory, 'nginx.conf'), config);
    const args = ['-p', directory, '-c', 'nginx.conf'];
    this.child = spawn(process.env.NGINX_BINARY ?? 'nginx', args, { stdio: 'inherit' });
    await expect(async () => expect((await fetch(this.http)).status).toBe(418)).toPass();
  }

  async stop() {
    await kill(this.child);
    rmSync(this.directory, { recursive: true, force: true });
  }
}
