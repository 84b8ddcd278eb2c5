import './styles/tokens.css';
import './styles/base.css';
import './styles/controls.css';
import './styles/content.css';
import './styles/code.css';
import './styles/layout.css';

import { QueryClientProvider } from '@tanstack/react-query';
import { StrictMode } from 'react';
import { createRoot } from 'react-dom/client';
import { BrowserRouter } from 'react-router';
import { queryClient } from './api/hooks';
import { discoverPrefix, externalUrl, pathPrefix } from './api/prefix';
import { AppRoutes } from './app/AppRoutes';
import { SessionGate } from './app/SessionGate';
import { finishSignOn } from './app/signOn';
import { applyTheme, storedTheme } from './app/theme';
import { Loading } from './components/States';
import { Toasts } from './components/Toasts';

const element = document.getElementById('root');
if (!element) throw new Error('index.html has no #root');
const root = createRoot(element);

applyTheme(storedTheme());
const wait = (label: string) =>
  root.render(
    <main className="centered">
      <Loading label={label} />
    </main>,
  );
wait('Loading');
await discoverPrefix();
await finishSignOn(() => wait('Waiting for the identity provider'));
// A relative icon would be fetched again for every view.
document.querySelector('link[rel=icon]')?.setAttribute('href', externalUrl('/assets/favicon.svg'));
root.render(
  <StrictMode>
    <QueryClientProvider client={queryClient}>
      {/* Controls whose state is in the URL must update at once. */}
      <BrowserRouter basename={pathPrefix() || '/'} useTransitions={false}>
        <SessionGate>
          <AppRoutes />
        </SessionGate>
        <Toasts />
      </BrowserRouter>
    </QueryClientProvider>
  </StrictMode>,
);
