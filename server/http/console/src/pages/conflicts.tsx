// Serialization failures and replays, from the view cairn_conflicts.

import { type Column, numberColumn } from "../components/data-table";
import { List } from "../components/list";
import { clip, formatCount, formatTime } from "../data/format";
import { type Load, usePoll } from "../data/poll";

const CONFLICTS_MAX = 500;

interface Conflict {
  query: string;
  relation: string | null;
  role: string | null;
  database: string | null;
  failures: number;
  replays: number;
  time: number;
}

const loadConflicts: Load<Conflict[]> = (client, signal) =>
  client.select<Conflict>(
    `SELECT query, schemaname || '.' || relname AS relation, rolname AS role, datname AS database,
        sum(failures)::float8 AS failures, sum(replays)::float8 AS replays,
        extract(epoch FROM max(last_conflict))::float8 AS time
      FROM cairn_conflicts LEFT JOIN pg_roles r ON r.oid = userid LEFT JOIN pg_database d ON d.oid = dbid
      GROUP BY 1, 2, 3, 4 ORDER BY 5 DESC, 6 DESC LIMIT ${CONFLICTS_MAX}`,
    [],
    signal,
  );

const COLUMNS: Column<Conflict>[] = [
  {
    title: "Statement",
    kind: "wide",
    value: (it) => it.query,
    render: (it) => <p class="wrap">{clip(it.query, 300)}</p>,
  },
  { title: "Table", value: (it) => it.relation },
  { title: "Role", value: (it) => it.role },
  { title: "Database", value: (it) => it.database },
  numberColumn("Failures", formatCount, (it) => it.failures),
  numberColumn("Replays", formatCount, (it) => it.replays),
  { title: "Last", value: (it) => formatTime(it.time) },
];

/** Shows nothing until there has been a conflict. */
export function Conflicts() {
  const conflicts = usePoll(loadConflicts, { intervalMs: 10_000 });
  if (!conflicts.data?.length) return null;
  const note = "transactions that failed with 40001, or committed after a replay";
  return <List title="Conflicts" note={note} from={conflicts} columns={COLUMNS} />;
}
