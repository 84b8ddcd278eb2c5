// Real nodes on loopback, started from the binary in $JANGBU.
import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const PORTS = fileURLToPath(new URL('../../../tests/clients/ports.py', import.meta.url));

export function binary(): string {
  const path = process.env.JANGBU;
  if (!path) throw new Error('set JANGBU to the binary, or use scripts/test-console');
  return path;
}

/** A port that no other suite takes, even while its node is down. */
export const freePort = () => Number(execFileSync('python3', [PORTS, '1'], { encoding: 'utf8' }));

export async function kill(child: ChildProcess | undefined, signal: NodeJS.Signals = 'SIGKILL') {
  if (child?.exitCode !== null || child.signalCode !== null) return;
  child.kill(signal);
  await once(child, 'exit');
}

export class Node {
  readonly kafka = `127.0.0.1:${freePort()}`;
  readonly peer = `127.0.0.1:${freePort()}`;
  readonly url = `http://127.0.0.1:${freePort()}`;
  private child: ChildProcess | undefined;

  constructor(
    readonly id: number,
    private readonly data: string,
    private readonly flags: (node: Node) => string[],
  ) {}

  get running(): boolean {
    return this.child?.exitCode === null && this.child.signalCode === null;
  }

  /** Starts the node unless it runs, and waits until it is ready. */
  async start() {
    if (!this.running) {
      const log = openSync(`${this.data}.log`, 'a');
      const flags = ['--data', this.data, '--http', new URL(this.url).host, ...this.flags(this)];
      // In a test build, a restore to the name `held` does not finish.
      const env = { ...process.env, FAILPOINTS: 'topic-restore-of-held=return' };
      this.child = spawn(binary(), ['serve', ...flags], { stdio: ['ignore', log, log], env });
      closeSync(log);
    }
    const deadline = Date.now() + 60_000;
    while (this.running && Date.now() < deadline) {
      const response = await fetch(`${this.url}/readyz`).catch(() => null);
      if (response?.ok) return;
      await new Promise((resolve) => setTimeout(resolve, 100));
    }
    throw new Error(`node ${this.id} did not become ready:\n${this.log.slice(-3000)}`);
  }

  get log(): string {
    return readFileSync(`${this.data}.log`, 'utf8');
  }

  kill(): Promise<void> {
    return kill(this.child);
  }
}

type Cli = (args: string[], input?: string) => void;

/** Runs `use` with the address of a cluster of one node, to link from. */
export async function withSource(use: (brokers: string, cli: Cli, node: Node) => Promise<void>) {
  const directory = mkdtempSync(join(tmpdir(), 'jangbu-source-'));
  const source = new Node(1, join(directory, 'node'), ({ kafka }) => [
    '--listen',
    kafka,
    '--disk-reserve',
    '256MiB',
  ]);
  try {
    await source.start();
    await use(
      source.kafka,
      (args, input) => {
        execFileSync(binary(), [...args, '--brokers', source.kafka], {
          input,
          stdio: 'pipe',
        });
      },
      source,
    );
  } finally {
    await source.kill();
    rmSync(directory, { recursive: true, force: true });
  }
}
