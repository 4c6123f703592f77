// The SQL editor's page: the text, its buttons and the outcome of the last run.

import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { Icon } from "../components/icon";
import { Empty, ErrorNote, Loading } from "../components/states";
import { useClient } from "../data/client";
import { CodeEditor } from "./code-editor";
import { loadRelations, type Relation } from "./completion";
import { execute, type Mode, type Outcome } from "./execute";
import { Results } from "./results";
import { Sidebar } from "./sidebar";

const HISTORY_MAX = 100;
const RUN_KEYS = navigator.userAgent.includes("Mac") ? "⌘ Enter" : "Ctrl+Enter";
const CHANGES_NO_NAMES = /^(SELECT|SHOW|EXPLAIN|INSERT|UPDATE|DELETE|MERGE)$/;

/** A text that another page sends to the editor. */
export interface Draft {
  sql: string;
}

interface Props {
  isVisible: boolean;
  draft?: Draft;
  /** Called after statements that may have created or dropped objects. */
  onCatalogChange: () => void;
}

export function EditorPage({ isVisible, draft, onCatalogChange }: Props) {
  const client = useClient();
  const host = useRef<HTMLDivElement>(null);
  const editor = useRef<CodeEditor>();
  const running = useRef<AbortController>();
  const [outcome, setOutcome] = useState<(Outcome & { place?: string }) | "running">();
  const [catalogChanges, setCatalogChanges] = useState(0);
  const [relations, setRelations] = useState<Relation[]>([]);
  const [history, setHistory] = useState<string[]>([]);

  const start = async (mode: Mode) => {
    if (!editor.current || running.current) return;
    editor.current.closeCompletion();
    const { text, from } = editor.current.script();
    running.current = new AbortController();
    setOutcome("running");
    if (text.trim()) setHistory((old) => [...new Set([text, ...old])].slice(0, HISTORY_MAX));
    const ended = await execute(client, text, mode, running.current.signal);
    running.current = undefined;
    const offset = "error" in ended ? ended.offset : undefined;
    setOutcome({ ...ended, place: offset === undefined ? undefined : editor.current.locate(from + offset) });
    if ("results" in ended && ended.results.some(({ command }) => !CHANGES_NO_NAMES.test(command))) {
      setCatalogChanges((count) => count + 1);
      onCatalogChange();
    }
  };
  const latestStart = useRef(start);
  latestStart.current = start;

  useLayoutEffect(() => {
    if (host.current) editor.current = new CodeEditor(host.current, () => void latestStart.current("run"));
    return () => {
      running.current?.abort();
      editor.current?.destroy();
    };
  }, []);
  useLayoutEffect(() => draft && editor.current?.setText(draft.sql), [draft]);
  useEffect(() => {
    if (!isVisible) return;
    const stop = new AbortController();
    // After a failure, the editor completes keywords and the names that it already has.
    loadRelations(client, stop.signal).then(
      (loaded) => {
        editor.current?.setRelations(loaded);
        setRelations(loaded);
      },
      () => undefined,
    );
    return () => stop.abort();
  }, [client, isVisible, catalogChanges]);
  useLayoutEffect(() => {
    if (isVisible) editor.current?.focus();
  }, [isVisible]);

  const isRunning = outcome === "running";
  return (
    <div class="workbench" hidden={!isVisible}>
      <div class="stack">
        <div class="card editor">
          <div class="code" ref={host} />
          <footer>
            <button class="primary" aria-disabled={isRunning} onClick={() => void start("run")}>
              <Icon name="run" /> Run
            </button>
            <button aria-disabled={isRunning} onClick={() => void start("explain")}>
              Explain
            </button>
            <button
              aria-disabled={isRunning}
              title="Executes the statement in a read-only transaction"
              onClick={() => void start("analyze")}
            >
              Explain analyze
            </button>
            {isRunning && (
              <button class="danger" onClick={() => running.current?.abort()}>
                <Icon name="stop" /> Stop
              </button>
            )}
            <span class="grow" />
            <span class="muted">
              <kbd>{RUN_KEYS}</kbd> runs the selection or everything · <kbd>Tab</kbd> accepts a completion
            </span>
          </footer>
        </div>
        {outcome === undefined ? (
          <Empty icon="editor" title="Results appear here">
            Statements that you run together form one transaction, which commits at once.
          </Empty>
        ) : outcome === "running" ? (
          <Loading text="Running…" />
        ) : "error" in outcome ? (
          <ErrorNote error={outcome.error}>{outcome.place && `At ${outcome.place}.`}</ErrorNote>
        ) : (
          <Results results={outcome.results} seconds={outcome.seconds} />
        )}
      </div>
      <Sidebar editor={editor.current} relations={relations} history={history} />
    </div>
  );
}
