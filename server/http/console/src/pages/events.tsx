// Events and backups, from the view cairn_event.

import { Badge, type Tone } from "../components/basics";
import type { Column } from "../components/data-table";
import { List } from "../components/list";
import { ErrorNote } from "../components/states";
import { useAction } from "../data/action";
import { useClient } from "../data/client";
import { formatTime } from "../data/format";
import { type Load, usePoll } from "../data/poll";

const EVENTS_MAX = 2000;
const INTERVAL = { intervalMs: 5000 };
const TONES: Record<string, Tone> = { warning: "warning", cluster: "accent", backup: "good" };

interface Event {
  time: number;
  instance: string;
  kind: string;
  message: string;
}

function loaderOf(kinds: string): Load<Event[]> {
  const sql = `SELECT extract(epoch FROM e.time)::float8 AS time, instance, kind, message
    FROM cairn_event e WHERE kind LIKE $1 ORDER BY 1 DESC LIMIT ${EVENTS_MAX}`;
  return (client, signal) => client.select<Event>(sql, [kinds], signal);
}
const [loadEvents, loadBackups] = [loaderOf("%"), loaderOf("backup")];

const COLUMNS: Column<Event>[] = [
  { title: "Time", value: (it) => formatTime(it.time) },
  { title: "Instance", value: (it) => it.instance },
  { title: "Kind", value: (it) => it.kind, render: (it) => <Badge tone={TONES[it.kind]}>{it.kind}</Badge> },
  { title: "Message", kind: "wide", value: (it) => it.message, render: (it) => <p class="wrap">{it.message}</p> },
];

export function Events() {
  return <List title="Events" note="newest first" from={usePoll(loadEvents, INTERVAL)} columns={COLUMNS} />;
}

export function Backups() {
  const client = useClient();
  const backups = usePoll(loadBackups, INTERVAL);
  const { isRunning, result, error, start } = useAction<{ path: string }[]>();
  const backUp = () => client.command<{ path: string }>("BACKUP").finally(backups.refresh);
  const button = (
    <button class="primary" disabled={isRunning} onClick={() => start(backUp)}>
      {isRunning ? "Backing up…" : "Back up now"}
    </button>
  );
  return (
    <>
      {error && <ErrorNote error={error} />}
      {result && (
        <p class="note good" role="status">
          The backup is in {result.map((it) => it.path).join(", ")}.
        </p>
      )}
      <List title="Backups" note="since the instances started" from={backups} columns={COLUMNS} actions={button} />
    </>
  );
}
