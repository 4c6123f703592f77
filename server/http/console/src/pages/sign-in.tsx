// The sign-in form. The server has no web sessions, so signing in only verifies the credentials with a query.

import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { Logo } from "../components/icon";
import { ErrorNote } from "../components/states";
import { Client, type Login, toError } from "../data/client";
import { load, store } from "../data/storage";

/** Keeps a reload from signing in again. */
export function forgetLogin() {
  store("sessionStorage", "needsNoPassword", null);
}

/** Returns the login with the name of its database filled in. */
async function verify(login: Login): Promise<Login> {
  if (login.user.includes(":")) throw new Error("HTTP authentication does not allow a colon in a role name");
  const [row] = await new Client(login).select<{ name: string }>("SELECT current_database() AS name");
  store("sessionStorage", "user", login.user);
  store("sessionStorage", "database", login.database);
  store("sessionStorage", "needsNoPassword", login.password === "" ? "yes" : null);
  return { ...login, database: row?.name ?? login.database };
}

export function SignIn({ rejection, onSignIn }: { rejection?: Error; onSignIn: (login: Login) => void }) {
  const [login, setLogin] = useState<Login>(() => ({
    user: load("sessionStorage", "user") ?? "postgres",
    password: "",
    database: load("sessionStorage", "database") ?? "",
  }));
  const [error, setError] = useState(rejection);
  const [isBusy, setBusy] = useState(false);
  const firstField = useRef<HTMLInputElement>(null);
  const submit = (event?: Event) => {
    event?.preventDefault();
    if (isBusy) return;
    setBusy(true);
    setError(undefined);
    verify(login).then(onSignIn, (thrown) => {
      setError(toError(thrown));
      setBusy(false);
    });
  };
  useLayoutEffect(() => firstField.current?.select(), []);
  useEffect(() => {
    if (load("sessionStorage", "needsNoPassword")) submit();
  }, []);
  const bind = (name: keyof Login) => ({
    value: login[name],
    onInput: ({ currentTarget: { value } }: { currentTarget: HTMLInputElement }) =>
      setLogin((old) => ({ ...old, [name]: value })),
  });

  return (
    <main class="sign-in">
      <form class="card" onSubmit={submit}>
        <Logo />
        <div>
          <h1>Sign in</h1>
          <p class="muted">The console can see and do only what your database role can.</p>
        </div>
        <label>
          Role
          <input ref={firstField} required autocomplete="username" autocapitalize="none" {...bind("user")} />
        </label>
        <label>
          Password
          <input type="password" autocomplete="current-password" {...bind("password")} />
        </label>
        <label>
          Database
          <input placeholder="Default" autocapitalize="none" {...bind("database")} />
        </label>
        {error && <ErrorNote error={error} />}
        <button class="primary" aria-disabled={isBusy}>
          {isBusy ? "Signing in…" : "Sign in"}
        </button>
      </form>
    </main>
  );
}
