import { useMutation } from "@tanstack/react-query";
import { LogIn } from "lucide-react";
import { useEffect, useState, type ReactNode } from "react";
import { currentToken } from "../api/token";
import { Button, Cli, Dialog, ErrorNotice, Field } from "../components";
import { signIn } from "./session";

function SignInForm(): ReactNode {
  const [token, setToken] = useState("");
  const attempt = useMutation({ mutationFn: () => signIn(token.trim()) });
  return (
    <form
      className="stack"
      onSubmit={(event) => {
        event.preventDefault();
        attempt.mutate();
      }}
    >
      <Field label="Token" hint="A Seachange token or a JWT. It is not stored, so reloading the page signs you out.">
        <input
          type="password"
          required
          autoFocus
          autoComplete="off"
          onChange={(event) => setToken(event.target.value)}
        />
      </Field>
      {attempt.error && <ErrorNotice error={attempt.error} title="You were not signed in." />}
      <Button type="submit" variant="primary" disabled={attempt.isPending}>
        Sign in
      </Button>
      <p className="muted">An administrator can create a token for you:</p>
      <Cli command="seachange token create NAME --role reader" />
    </form>
  );
}

/** Replaces the console while the node rejects the user. The URL is unchanged, so signing in opens the same view. */
export function SignInPage({ error }: { error: Error }): ReactNode {
  useEffect(() => {
    const { title } = document;
    document.title = "Sign in · Seachange";
    return () => {
      document.title = title;
    };
  }, []);
  return (
    <main className="centered">
      <div className="card card-body stack sign-in">
        <div className="row">
          <img src="icon.svg" alt="" width={32} height={32} />
          <h1>Sign in to Seachange</h1>
        </div>
        {currentToken() !== undefined && <ErrorNotice error={error} title="Your token is no longer accepted." />}
        <SignInForm />
      </div>
    </main>
  );
}

export function SignInButton({ small }: { small?: boolean }): ReactNode {
  const [isOpen, setIsOpen] = useState(false);
  return (
    <>
      <Button icon={LogIn} small={small} onClick={() => setIsOpen(true)}>
        Sign in
      </Button>
      {isOpen && (
        <Dialog title="Sign in" onClose={() => setIsOpen(false)}>
          <div className="dialog-body">
            <SignInForm />
          </div>
        </Dialog>
      )}
    </>
  );
}
