// What a panel shows while it loads, when it is empty and when its query fails.

import type { ComponentChildren } from "preact";
import { QueryError } from "../data/client";
import { clip } from "../data/format";
import type { Polled } from "../data/poll";
import { Icon, type IconName } from "./icon";

export function Empty({ icon, title, children }: { icon: IconName; title: string; children?: ComponentChildren }) {
  return (
    <div class="empty">
      <Icon name={icon} />
      <strong>{title}</strong>
      <p>{children}</p>
    </div>
  );
}

export function Loading({ text = "Loading…" }: { text?: string }) {
  return (
    <div class="empty" role="status">
      <span class="spinner" />
      <p>{text}</p>
    </div>
  );
}

export function ErrorNote({ error, children }: { error: Error; children?: ComponentChildren }) {
  const fields = error instanceof QueryError ? error.fields : undefined;
  return (
    <div class="note bad" role="alert">
      <Icon name="alert" />
      <div>
        <strong>{clip(error.message)}</strong> {fields?.code && <code>SQLSTATE {fields.code}</code>}
        {fields?.detail && <p>Detail: {clip(fields.detail)}</p>}
        {fields?.hint && <p>Hint: {clip(fields.hint)}</p>}
        {children && <p>{children}</p>}
      </div>
    </div>
  );
}

/** Renders polled data. After an error, the last data stays visible and is marked as outdated. */
export function Loaded<T>({ from, children }: { from: Polled<T>; children: (data: T) => ComponentChildren }) {
  const { data, error } = from;
  return (
    <>
      {error && <ErrorNote error={error}>{data && "The data below is outdated. "}The console keeps trying.</ErrorNote>}
      {data ? <div class={error ? "stack outdated" : "stack"}>{children(data)}</div> : !error && <Loading />}
    </>
  );
}
