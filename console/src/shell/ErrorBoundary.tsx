import { Component, type ReactNode } from "react";
import { ErrorNotice, Page } from "../components";

interface Props {
  /** The error is cleared when this value changes. */
  resetKey: string;
  children: ReactNode;
}

interface State {
  error?: unknown;
}

/** Confines a rendering error to the page, so that the navigation keeps working. */
export class ErrorBoundary extends Component<Props, State> {
  override state: State = {};

  static getDerivedStateFromError(error: unknown): State {
    return { error };
  }

  override componentDidUpdate(previous: Props, previousState: State): void {
    if (previous.resetKey !== this.props.resetKey && previousState.error !== undefined) {
      this.setState({ error: undefined });
    }
  }

  override render(): ReactNode {
    if (this.state.error === undefined) {
      return this.props.children;
    }
    return (
      <Page title="Console error">
        <ErrorNotice
          error={this.state.error}
          title="The console could not show this page. Reload it, or use the CLI."
        />
      </Page>
    );
  }
}
