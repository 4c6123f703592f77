// Roles and settings. A change opens its statement in the editor, where the user completes and runs it.

import type { Column } from "../components/data-table";
import { List } from "../components/list";
import { compareNames } from "../data/group";
import { type Load, usePoll } from "../data/poll";
import { quoteIdentifier, quoteLiteral } from "../data/values";

const INTERVAL = { intervalMs: 10_000 };

interface Props {
  onEdit: (sql: string) => void;
}

interface Role {
  name: string;
  attributes: string;
  member_of: string[];
  connection_limit: number | null;
  valid_until: string | null;
}

const loadRoles: Load<Role[]> = (client, signal) =>
  client.select<Role>(
    `SELECT rolname AS name, nullif(rolconnlimit, -1) AS connection_limit, rolvaliduntil::text AS valid_until,
        concat_ws(' ', CASE WHEN rolcanlogin THEN 'LOGIN' ELSE 'NOLOGIN' END, CASE WHEN rolsuper THEN 'SUPERUSER' END,
          CASE WHEN rolcreatedb THEN 'CREATEDB' END, CASE WHEN rolcreaterole THEN 'CREATEROLE' END,
          CASE WHEN rolreplication THEN 'REPLICATION' END, CASE WHEN rolbypassrls THEN 'BYPASSRLS' END) AS attributes,
        ARRAY(SELECT pg_get_userbyid(roleid)::text FROM pg_auth_members WHERE member = r.oid ORDER BY 1) AS member_of
      FROM pg_roles r WHERE rolname !~ '^pg_' ORDER BY 1`,
    [],
    signal,
  );

export function Roles({ onEdit }: Props) {
  const alter = (role: Role) => onEdit(`ALTER ROLE ${quoteIdentifier(role.name)} ${role.attributes};`);
  const columns: Column<Role>[] = [
    { title: "Role", value: (it) => it.name, render: (it) => <strong>{it.name}</strong> },
    { title: "Attributes", kind: "wide", value: (it) => it.attributes.toLowerCase().replaceAll(" ", ", ") },
    { title: "Member of", value: (it) => it.member_of.join(", ") || null },
    { title: "Connection limit", kind: "number", value: (it) => it.connection_limit },
    { title: "Valid until", value: (it) => it.valid_until },
    { title: "Actions", kind: "actions", render: (it) => <button onClick={() => alter(it)}>Alter…</button> },
  ];
  const create = <button onClick={() => onEdit("CREATE ROLE new_role LOGIN PASSWORD NULL;")}>Create…</button>;
  return <List title="Roles" from={usePoll(loadRoles, INTERVAL)} columns={columns} actions={create} />;
}

interface Setting {
  name: string;
  setting: string;
  unit: string | null;
  source: string;
  context: string;
  short_desc: string;
}

/** Changed settings come first, and Cairn's own precede PostgreSQL's. */
const rankOf = ({ name, source }: Setting) =>
  2 * Number(["default", "override"].includes(source)) + Number(!name.startsWith("cairn."));

const loadSettings: Load<Setting[]> = async (client, signal) => {
  const sql = "SELECT name, setting, unit, source, context, short_desc FROM pg_catalog.pg_settings";
  const all = await client.command<Setting>(sql, signal);
  return all.sort((a, b) => rankOf(a) - rankOf(b) || compareNames(a.name, b.name));
};

export function Settings({ onEdit }: Props) {
  const change = ({ name, setting }: Setting) =>
    onEdit(`ALTER SYSTEM SET ${quoteIdentifier(name)} = ${quoteLiteral(setting)};`);
  const columns: Column<Setting>[] = [
    {
      title: "Setting",
      kind: "wide",
      value: (it) => it.name,
      render: (it) => (
        <>
          <strong>{it.name}</strong>
          <small class="wrap">{it.short_desc}</small>
        </>
      ),
    },
    { title: "Value", value: (it) => it.setting },
    { title: "Unit", value: (it) => it.unit },
    { title: "Source", value: (it) => it.source },
    {
      title: "Actions",
      kind: "actions",
      render: (it) =>
        !["internal", "postmaster"].includes(it.context) && <button onClick={() => change(it)}>Change…</button>,
    },
  ];
  return (
    <List title="Settings" note="for this role and database" from={usePoll(loadSettings, INTERVAL)} columns={columns} />
  );
}
