// The frame around the pages: navigation, health and the choice of database. It owns the queries that outlive a page.

import { useContext, useEffect, useRef, useState } from "preact/hooks";
import { Icon, Logo } from "./components/icon";
import { useClient } from "./data/client";
import { loadCluster } from "./data/cluster";
import { type Load, usePoll } from "./data/poll";
import { type Draft, EditorPage } from "./editor/page";
import { Roles, Settings } from "./pages/administration";
import { Backups, Events } from "./pages/events";
import { HealthBadge } from "./pages/health";
import { LoadPage } from "./pages/load";
import { Overview } from "./pages/overview";
import { Plugins } from "./pages/plugins";
import { Replication } from "./pages/replication";
import { Sessions } from "./pages/sessions";
import { Statements } from "./pages/statements";
import { TablePage } from "./pages/table";
import { Tables } from "./pages/tables";
import { Topology } from "./pages/topology";
import { ThemeContext } from "./theme";

const PAGES = {
  overview: "Overview",
  topology: "Topology",
  load: "Load",
  events: "Events",
  sessions: "Sessions",
  statements: "Statements",
  tables: "Tables",
  replication: "Replication",
  plugins: "Plugins",
  roles: "Roles",
  settings: "Settings",
  backups: "Backups",
  editor: "SQL editor",
};
type Page = keyof typeof PAGES;

interface Identity {
  role: string;
  version: string;
  databases: string[];
}

const loadIdentity: Load<Identity | undefined> = async (client, signal) => {
  const sql = `SELECT session_user AS role, version() AS version, ARRAY(
    SELECT datname::text FROM pg_database
    WHERE datallowconn AND NOT datistemplate AND has_database_privilege(oid, 'CONNECT') ORDER BY 1) AS databases`;
  return (await client.select<Identity>(sql, [], signal))[0];
};

/** Returns the parts of the address `#/page/argument`. */
function usePage(): [Page, string?] {
  const [hash, setHash] = useState(location.hash);
  const [, name, argument] = hash.split("/");
  const page = (Object.keys(PAGES) as Page[]).find((it) => it === name) ?? "overview";
  useEffect(() => {
    const follow = () => setHash(location.hash);
    addEventListener("hashchange", follow);
    follow();
    return () => removeEventListener("hashchange", follow);
  }, []);
  useEffect(() => void (document.title = `${PAGES[page]} · Cairn`), [page]);
  return [page, argument];
}

interface Props {
  onDatabase: (database: string) => void;
  onToggleTheme: () => void;
  onSignOut: () => void;
}

export function Shell({ onDatabase, onToggleTheme, onSignOut }: Props) {
  const { login } = useClient();
  const isDark = useContext(ThemeContext) === "dark";
  const [page, argument] = usePage();
  const main = useRef<HTMLElement>(null);
  const cluster = usePoll(loadCluster);
  const identity = usePoll(loadIdentity, { intervalMs: 30_000 });
  const [draft, setDraft] = useState<Draft>();
  const openInEditor = (sql: string) => {
    setDraft({ sql });
    location.hash = "#/editor";
  };
  const databases = new Set([...(identity.data?.databases ?? []), login.database]);
  const themeAction = isDark ? "Switch to the light theme" : "Switch to the dark theme";

  return (
    <div class="shell">
      <button class="skip" onClick={() => main.current?.focus()}>
        Skip to content
      </button>
      <aside>
        <Logo />
        <nav aria-label="Pages">
          {(Object.keys(PAGES) as Page[]).map((name) => (
            <a key={name} href={`#/${name}`} aria-current={name === page ? "page" : undefined}>
              <Icon name={name} />
              {PAGES[name]}
            </a>
          ))}
        </nav>
        <footer class="muted">
          {/Cairn [^)]*/.exec(identity.data?.version ?? "")?.[0]}
          <a href="console/licenses.txt" target="_blank" rel="noreferrer">
            Licences
          </a>
        </footer>
      </aside>
      <header class="top">
        <h1>{PAGES[page]}</h1>
        <span class="grow" role="status">
          <HealthBadge cluster={cluster} />
        </span>
        <label class="inline">
          Database
          <select value={login.database} onChange={(event) => onDatabase(event.currentTarget.value)}>
            {[...databases].map((name) => (
              <option key={name} value={name}>
                {name}
              </option>
            ))}
          </select>
        </label>
        <span class="role" title="The signed-in role">
          {identity.data?.role ?? login.user}
        </span>
        <button class="quiet" aria-label={themeAction} title={themeAction} onClick={onToggleTheme}>
          <Icon name={isDark ? "sun" : "moon"} />
        </button>
        <button class="quiet" aria-label="Sign out" title="Sign out" onClick={onSignOut}>
          <Icon name="exit" />
        </button>
      </header>
      <main ref={main} tabIndex={-1}>
        {page === "overview" && <Overview cluster={cluster} />}
        {page === "topology" && <Topology cluster={cluster} />}
        {page === "load" && <LoadPage cluster={cluster} />}
        {page === "events" && <Events />}
        {page === "sessions" && <Sessions />}
        {page === "statements" && <Statements filter={argument} onEdit={openInEditor} />}
        {page === "tables" && argument && (
          <TablePage key={`${login.database}/${argument}`} oid={Number(argument)} onEdit={openInEditor} />
        )}
        {page === "tables" && !argument && <Tables key={login.database} onEdit={openInEditor} />}
        {page === "replication" && <Replication key={login.database} />}
        {page === "plugins" && <Plugins key={login.database} />}
        {page === "roles" && <Roles onEdit={openInEditor} />}
        {page === "settings" && <Settings onEdit={openInEditor} />}
        {page === "backups" && <Backups />}
        {/* The editor stays mounted, so its text, result and running statement survive a visit to another page. */}
        <EditorPage key="editor" isVisible={page === "editor"} draft={draft} onCatalogChange={identity.refresh} />
      </main>
    </div>
  );
}
