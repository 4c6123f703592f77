// The web console: a Preact application that reads and changes everything through `POST /v1/query`.
//
// Invariants:
// - The console has no privileges of its own. Every request carries the signed-in role's credentials.
// - Names and values reach the page only as text nodes, and SQL only as parameters or quoted text.
// - The password and the editor's text stay in memory. Only a query that the user saves is stored.
//
// Reading order: data/client, data/poll, shell, then any page. data/ has no user interface.

import { render } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import { Client, ClientContext, type Login } from "./data/client";
import { forgetLogin, SignIn } from "./pages/sign-in";
import { Shell } from "./shell";
import { ThemeContext, useTheme } from "./theme";

function App() {
  const [theme, toggleTheme] = useTheme();
  const [login, setLogin] = useState<Login>();
  const [rejection, setRejection] = useState<Error>();
  const signOut = (reason?: Error) => {
    forgetLogin();
    setRejection(reason);
    setLogin(undefined);
  };
  const client = useMemo(() => login && new Client(login, signOut), [login]);
  useEffect(() => {
    if (!client) document.title = "Sign in · Cairn";
  }, [client]);

  return (
    <ThemeContext.Provider value={theme}>
      {client ? (
        <ClientContext.Provider value={client}>
          <Shell
            onDatabase={(database) => setLogin({ ...client.login, database })}
            onToggleTheme={toggleTheme}
            onSignOut={() => signOut()}
          />
        </ClientContext.Provider>
      ) : (
        <SignIn rejection={rejection} onSignIn={setLogin} />
      )}
    </ThemeContext.Provider>
  );
}

render(<App />, document.body);
