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
import { AppRoutes } from './app/AppRoutes';
import { SessionGate } from './app/SessionGate';
import { applyTheme, storedTheme } from './app/theme';
import { Toasts } from './components/Toasts';

const root = document.getElementById('root');
if (!root) throw new Error('index.html has no #root');

applyTheme(storedTheme());
createRoot(root).render(
  <StrictMode>
    <QueryClientProvider client={queryClient}>
      {/* Controls whose state is in the URL must update at once. */}
      <BrowserRouter useTransitions={false}>
        <SessionGate>
          <AppRoutes />
        </SessionGate>
        <Toasts />
      </BrowserRouter>
    </QueryClientProvider>
  </StrictMode>,
);
