// The editor's sidebar: the schema tree, the history of runs and the saved queries.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { Segments } from "../components/basics";
import { StatementLink } from "../components/statement";
import { useClient } from "../data/client";
import { compareNames, groupBy } from "../data/group";
import { load, store } from "../data/storage";
import { quoteIdentifier } from "../data/values";
import type { CodeEditor } from "./code-editor";
import type { Relation } from "./completion";

const PANELS = ["Schema", "History", "Saved"].map((name): [string, string] => [name, name]);

interface Props {
  editor?: CodeEditor;
  relations: Relation[];
  history: string[];
}

/** Renders its content only while it is open, because a schema can have thousands of columns. */
function Branch({ name, children }: { name: string; children: () => ComponentChildren }) {
  const [isOpen, setOpen] = useState(name === "public");
  return (
    <details open={isOpen} onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>{name}</summary>
      {isOpen && children()}
    </details>
  );
}

function SchemaTree({ editor, relations }: Props) {
  const columnsOf = ({ columns, types }: Relation) =>
    columns.map((name, index) => (
      <div key={name} class="entry">
        <StatementLink sql={name} onClick={() => editor?.insert(quoteIdentifier(name))} />
        <small>{types[index]}</small>
      </div>
    ));
  const ordered = relations.toSorted((a, b) => compareNames(a.name, b.name));
  return (
    <>
      {groupBy(ordered, (it) => it.schema).map(([schema, members]) => (
        <Branch key={schema} name={schema}>
          {() =>
            members.map((it) => (
              <Branch key={it.name} name={it.name}>
                {() => columnsOf(it)}
              </Branch>
            ))
          }
        </Branch>
      ))}
    </>
  );
}

function History({ editor, history }: Props) {
  if (history.length === 0) return <small>What you run appears here until you sign out.</small>;
  return (
    <>
      {history.map((sql) => (
        <div key={sql} class="entry">
          <StatementLink sql={sql} onClick={() => editor?.setText(sql)} />
        </div>
      ))}
    </>
  );
}

function SavedQueries({ editor }: Props) {
  const key = `queries.${useClient().login.user}`;
  const read = () => new URLSearchParams(load("localStorage", key) ?? "");
  const [saved, setSaved] = useState(read);
  const [name, setName] = useState("");
  // Another tab may have changed the list.
  const update = (change: (queries: URLSearchParams) => void) => {
    const queries = read();
    change(queries);
    queries.sort();
    store("localStorage", key, queries.toString());
    setSaved(read());
  };
  return (
    <>
      <div class="entry">
        <input
          class="grow"
          aria-label="Query name"
          placeholder="Query name"
          value={name}
          onInput={(event) => setName(event.currentTarget.value)}
        />
        <button disabled={!name} onClick={() => update((it) => it.set(name, editor?.script().text ?? ""))}>
          Save
        </button>
      </div>
      {[...saved].map(([title, sql]) => (
        <div key={title} class="entry">
          <StatementLink sql={title} onClick={() => editor?.setText(sql)} />
          <button class="quiet" aria-label={`Remove ${title}`} onClick={() => update((it) => it.delete(title))}>
            ×
          </button>
        </div>
      ))}
      <small>Saved queries stay in this browser.</small>
    </>
  );
}

export function Sidebar(props: Props) {
  const [panel, setPanel] = useState("Schema");
  return (
    <section class="card sidebar" aria-label="Sidebar">
      <Segments label="Panel" options={PANELS} value={panel} onChange={setPanel} />
      {panel === "Schema" && <SchemaTree {...props} />}
      {panel === "History" && <History {...props} />}
      {panel === "Saved" && <SavedQueries {...props} />}
    </section>
  );
}
