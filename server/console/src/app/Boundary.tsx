import { Component, type ReactNode } from 'react';
import { Button, Empty } from '../components';

/** Keeps the navigation usable when a page fails to render. */
export class Boundary extends Component<{ children: ReactNode }, { error?: Error }> {
  override state: { error?: Error } = {};

  static getDerivedStateFromError(error: Error) {
    return { error };
  }

  override render() {
    if (!this.state.error) return this.props.children;
    const reload = <Button onClick={() => window.location.reload()}>Reload</Button>;
    return (
      <Empty title="This page could not be shown" icon="error" action={reload}>
        {this.state.error.message}
      </Empty>
    );
  }
}
