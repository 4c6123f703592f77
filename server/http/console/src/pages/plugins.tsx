// The plugins of the chosen database: their versions, where they run, what they cost and why they failed.

import { useState } from "preact/hooks";
import { Badge, Card } from "../components/basics";
import { type Column, DataTable } from "../components/data-table";
import { Dialog } from "../components/dialog";
import { StatementBlock, StatementLink } from "../components/statement";
import { Empty, Loaded } from "../components/states";
import { formatBytes, formatCount, formatSeconds } from "../data/format";
import { type Load, usePoll } from "../data/poll";

interface Version {
  name: string;
  version: string;
  enabled: boolean;
  description: string;
}

/** A service on one instance. Without a service, the row stands for the plugin's functions and triggers. */
interface Status {
  plugin: string;
  version: string;
  service: string | null;
  instance: string;
  state: string | null;
  calls: number;
  failures: number;
  run_seconds: number;
  bytes: number;
  last_error: string | null;
}

const STATUS = `SELECT plugin, version, service, instance, state, calls::float8, failures::float8, run_seconds,
    peak_memory_bytes::float8 AS bytes, last_error
  FROM cairn_plugin.status ORDER BY plugin, version, service, instance`;

const load: Load<{ versions: Version[]; statuses: Status[] }> = async (client, signal) => {
  const versions = await client.select<Version>(
    "SELECT name, version, enabled, description FROM _pico_plugin ORDER BY 1, 2",
    [],
    signal,
  );
  // The schema exists only in a database that has had a plugin.
  return { versions, statuses: versions.length > 0 ? await client.select<Status>(STATUS, [], signal) : [] };
};

const VERSION_COLUMNS: Column<Version>[] = [
  { title: "Plugin", value: (it) => it.name },
  { title: "Version", value: (it) => it.version },
  {
    title: "State",
    value: (it) => Number(it.enabled),
    render: (it) => (it.enabled ? <Badge tone="good">enabled</Badge> : <Badge>disabled</Badge>),
  },
  { title: "Description", kind: "wide", value: (it) => it.description },
];

function State({ state }: { state: string | null }) {
  if (state === null) return null;
  const isBad = ["restarting", "failed", "unreachable"].includes(state);
  return <Badge tone={state === "running" ? "good" : isBad ? "bad" : "neutral"}>{state}</Badge>;
}

function statusColumns(open: (error: string) => void): Column<Status>[] {
  return [
    { title: "Plugin", value: (it) => `${it.plugin} ${it.version}` },
    { title: "Service", value: (it) => it.service, render: (it) => it.service ?? <span class="muted">functions</span> },
    { title: "Instance", value: (it) => it.instance },
    { title: "State", value: (it) => it.state, render: (it) => <State state={it.state} /> },
    { title: "Calls", kind: "number", value: (it) => it.calls, render: (it) => formatCount(it.calls) },
    { title: "Failures", kind: "number", value: (it) => it.failures, render: (it) => formatCount(it.failures) },
    { title: "Run time", kind: "number", value: (it) => it.run_seconds, render: (it) => formatSeconds(it.run_seconds) },
    { title: "Peak memory", kind: "number", value: (it) => it.bytes, render: (it) => formatBytes(it.bytes) },
    {
      title: "Last error",
      kind: "wide",
      value: (it) => it.last_error,
      render: ({ last_error }) => last_error && <StatementLink sql={last_error} onClick={() => open(last_error)} />,
    },
  ];
}

export function Plugins() {
  const plugins = usePoll(load);
  const [error, setError] = useState<string>();
  return (
    <>
      <Loaded from={plugins}>
        {({ versions, statuses }) => (
          <>
            <Card title="Versions" note={formatCount(versions.length)}>
              {versions.length > 0 ? (
                <DataTable label="Versions" columns={VERSION_COLUMNS} rows={versions} />
              ) : (
                <Empty icon="plugins" title="This database has no plugins">
                  Start one with <code>cairn plugin new</code>.
                </Empty>
              )}
            </Card>
            {statuses.length > 0 && (
              <Card title="Activity" note="since each instance started">
                <DataTable label="Activity" columns={statusColumns(setError)} rows={statuses} />
              </Card>
            )}
          </>
        )}
      </Loaded>
      {error && (
        <Dialog title="Last error" actions={null} onClose={() => setError(undefined)}>
          <StatementBlock sql={error} />
        </Dialog>
      )}
    </>
  );
}
