// Builds the four files that the server embeds. Their names are fixed: the server sends ETags instead.
import type { Plugin } from 'vite';
import { defineConfig } from 'vitest/config';

const node = process.env.JANGBU_URL ?? 'http://127.0.0.1:9600';

const LICENSES = 'licenses.md';

/** Moves the licences of the bundled packages into the script, so that every binary carries them. */
const embedLicenses: Plugin = {
  name: 'embed-licenses',
  generateBundle: {
    order: 'post',
    handler(_, bundle) {
      const [licenses, script] = [bundle[LICENSES], bundle['console.js']];
      if (licenses?.type !== 'asset' || script?.type !== 'chunk')
        this.error('no licences to embed');
      script.code += `\n/*!\n${String(licenses.source).replaceAll('*/', '* /')}\n*/\n`;
      Reflect.deleteProperty(bundle, LICENSES);
    },
  },
};

export default defineConfig({
  // A query on the page's own URL reaches the node under any path prefix.
  experimental: { renderBuiltUrl: (name) => `?file=/assets/${name}` },
  plugins: [embedLicenses],
  build: {
    license: { fileName: LICENSES },
    modulePreload: false,
    cssCodeSplit: false,
    chunkSizeWarningLimit: 1200,
    rolldownOptions: {
      // React libraries mark modules with "use client", which means nothing without server rendering.
      onLog: (level, log, print) => {
        if (log.code !== 'MODULE_LEVEL_DIRECTIVE') print(level, log);
      },
      output: {
        entryFileNames: 'console.js',
        assetFileNames: 'console[extname]',
      },
    },
  },
  // The proxy keeps the Host header, so that it matches the Origin that the node checks.
  server: { proxy: { '/api/': { target: node }, '/registry/': { target: node } } },
  test: { include: ['src/**/*.test.ts'] },
});
