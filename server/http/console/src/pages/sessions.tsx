// Sessions and locks. The server decides which statements the role sees, and which it may cancel.

import { useState } from "preact/hooks";
import { Badge, Card, matches, Search, Segments } from "../components/basics";
import { type Column, DataTable } from "../components/data-table";
import { Dialog, Facts } from "../components/dialog";
import { Icon } from "../components/icon";
import { StatementBlock, StatementLink } from "../components/statement";
import { Empty, ErrorNote, Loaded } from "../components/states";
import { toError, useClient } from "../data/client";
import { formatCount, formatSeconds } from "../data/format";
import { usePoll } from "../data/poll";
import { cancelStatement, loadActivity, type Lock, LOCKS_MAX, type Session, terminateSession } from "../data/sessions";

const FILTERS = {
  All: () => true,
  Active: ({ state }: Session) => state !== null && state !== "idle",
  Blocked: ({ blocked_by }: Session) => blocked_by.length > 0,
};
type Filter = keyof typeof FILTERS;

const isCancelable = ({ state }: Session) => state === "active" || state === null;

function State({ session: { state, blocked_by } }: { session: Session }) {
  if (blocked_by.length > 0) return <Badge tone="bad">blocked by {blocked_by.join(", ")}</Badge>;
  if (state === null) return <span class="muted">hidden</span>;
  return <Badge tone={state === "active" ? "good" : state === "idle" ? "neutral" : "warning"}>{state}</Badge>;
}

function sessionColumns(open: (session: Session) => void): Column<Session>[] {
  return [
    { title: "PID", value: (it) => it.pid },
    { title: "Role", value: (it) => it.usename },
    { title: "Application", value: (it) => it.application_name || null },
    { title: "State", value: (it) => it.state, render: (it) => <State session={it} /> },
    {
      title: "Duration",
      kind: "number",
      // Idle sessions come last, however long they have been idle.
      value: (it) => (it.state === "idle" ? null : it.seconds),
      render: (it) => <span class={it.state === "idle" ? "muted" : ""}>{formatSeconds(it.seconds)}</span>,
    },
    {
      title: "Statement",
      kind: "wide",
      value: (it) => it.query,
      render: (it) => <StatementLink sql={it.query} onClick={() => open(it)} />,
    },
    {
      title: "Actions",
      kind: "actions",
      render: (it) => <button onClick={() => open(it)}>{isCancelable(it) ? "Cancel…" : "Terminate…"}</button>,
    },
  ];
}

const LOCK_COLUMNS: Column<Lock>[] = [
  { title: "PID", value: (lock) => lock.pid },
  { title: "Type", value: (lock) => lock.locktype },
  { title: "Mode", value: (lock) => lock.mode },
  {
    title: "Status",
    value: (lock) => Number(lock.granted),
    render: (lock) => (lock.granted ? <Badge>held</Badge> : <Badge tone="bad">waiting</Badge>),
  },
  { title: "Object", kind: "wide", value: (lock) => lock.object },
];

interface DialogProps {
  session: Session;
  /** Receives a description of the outcome, if a signal was attempted. */
  onClose: (outcome?: string) => void;
}

/** Shows a session as it was when the user chose it, and asks before it sends a signal. */
function SessionDialog({ session, onClose }: DialogProps) {
  const client = useClient();
  const [error, setError] = useState<Error>();
  const send = (signal: typeof cancelStatement, ifSent: string, ifTooLate: string) => () => {
    signal(client, session).then(
      (isSent) => onClose(isSent ? ifSent : ifTooLate),
      (thrown) => setError(toError(thrown)),
    );
  };
  const name = `session ${session.pid}`;
  const terminate = send(terminateSession, `Terminated ${name}.`, `The ${name} had already ended.`);
  const cancel = send(cancelStatement, `Canceled the statement of ${name}.`, "The statement had already ended.");
  const actions = (
    <>
      <button class="danger" onClick={terminate}>
        Terminate session
      </button>
      {isCancelable(session) && (
        <button class="primary" onClick={cancel}>
          Cancel statement
        </button>
      )}
    </>
  );
  return (
    <Dialog title={`Session ${session.pid}`} actions={actions} onClose={() => onClose()}>
      <Facts
        items={[
          ["Role", session.usename ?? "–"],
          ["Database", session.datname ?? "–"],
          ["Client", session.client ?? "–"],
          ["State", <State key="state" session={session} />],
          ["Wait event", session.wait_event ?? "–"],
          ["Transaction age", formatSeconds(session.transaction_seconds)],
        ]}
      />
      <StatementBlock sql={session.query} />
      <p class="muted">Terminating a session rolls back its transaction and releases its locks.</p>
      {error && <ErrorNote error={error} />}
    </Dialog>
  );
}

export function Sessions() {
  const activity = usePoll(loadActivity);
  const [filter, setFilter] = useState<Filter>("All");
  const [search, setSearch] = useState("");
  const [chosen, setChosen] = useState<Session>();
  const [outcome, setOutcome] = useState<string>();
  const close = (result?: string) => {
    setChosen(undefined);
    setOutcome(result);
    activity.refresh();
  };
  const isShown = (it: Session) =>
    FILTERS[filter](it) && matches(search, it.pid, it.usename, it.datname, it.application_name, it.query);
  const filters = (Object.keys(FILTERS) as Filter[]).map((name): [Filter, string] => [name, name]);
  const controls = (
    <>
      <Search label="Filter sessions" value={search} onInput={setSearch} />
      <Segments label="State" options={filters} value={filter} onChange={setFilter} />
    </>
  );

  return (
    <>
      {outcome && (
        <div class="note good" role="status">
          <Icon name="check" />
          {outcome}
        </div>
      )}
      <Loaded from={activity}>
        {({ sessions, locks }) => (
          <>
            <Card title="Sessions" note={formatCount(sessions.length)} actions={controls}>
              {sessions.some(isShown) ? (
                <DataTable
                  label="Sessions"
                  columns={sessionColumns(setChosen)}
                  rows={sessions.filter(isShown)}
                  keyOf={(session) => session.pid}
                  sortBy="Duration"
                />
              ) : (
                <Empty icon="sessions" title={sessions.length > 0 ? "No session matches" : "No other sessions"}>
                  The console does not list its own sessions.
                </Empty>
              )}
            </Card>
            <Card title="Locks" note={`${locks.length >= LOCKS_MAX ? "the first " : ""}${formatCount(locks.length)}`}>
              {locks.length > 0 ? (
                <DataTable label="Locks" columns={LOCK_COLUMNS} rows={locks} sortBy="Status" />
              ) : (
                <Empty icon="lock" title="No locks are held" />
              )}
            </Card>
          </>
        )}
      </Loaded>
      {chosen && <SessionDialog session={chosen} onClose={close} />}
    </>
  );
}
