// Cards, badges, meters and other small elements.

import type { ComponentChildren } from "preact";
import { useId } from "preact/hooks";
import { Icon } from "./icon";

export type Tone = "good" | "warning" | "bad" | "accent" | "neutral";

export function Badge({ tone = "neutral", children }: { tone?: Tone; children: ComponentChildren }) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

interface CardProps {
  title: string;
  note?: ComponentChildren;
  actions?: ComponentChildren;
  children: ComponentChildren;
}

export function Card({ title, note, actions, children }: CardProps) {
  const id = useId();
  return (
    <section class="card" aria-labelledby={id}>
      <header>
        <h2 id={id}>{title}</h2>
        <span class="muted grow">{note}</span>
        {actions}
      </header>
      {children}
    </section>
  );
}

/** A bar that illustrates a number shown next to it. */
export function Meter({ fraction }: { fraction: number }) {
  return (
    <span class="meter" aria-hidden="true">
      <span style={{ width: `${Math.min(Math.max(fraction || 0, 0), 1) * 100}%` }} />
    </span>
  );
}

interface SegmentsProps<Value> {
  label: string;
  options: [Value, string][];
  value: Value;
  onChange: (value: Value) => void;
}

/** A choice among a few options. It is a radio group, so the arrow keys work. */
export function Segments<Value>({ label, options, value, onChange }: SegmentsProps<Value>) {
  const name = useId();
  return (
    <div class="segments" role="radiogroup" aria-label={label}>
      {options.map(([option, text]) => (
        <label key={text}>
          <input type="radio" name={name} checked={option === value} onChange={() => onChange(option)} />
          {text}
        </label>
      ))}
    </div>
  );
}

export function Search({ label, value, onInput }: { label: string; value: string; onInput: (text: string) => void }) {
  return (
    <label class="search">
      <Icon name="search" />
      <input
        type="search"
        aria-label={label}
        placeholder={label}
        value={value}
        onInput={(event) => onInput(event.currentTarget.value)}
      />
    </label>
  );
}

/** Returns whether any field contains the search text, ignoring case. */
export function matches(search: string, ...fields: (string | number | null)[]): boolean {
  const wanted = search.trim().toLowerCase();
  return fields.some((field) => `${field ?? ""}`.toLowerCase().includes(wanted));
}
