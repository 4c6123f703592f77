// A modal dialog. The browser confines the focus to it, closes it on Escape and then restores the focus.

import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect, useRef } from "preact/hooks";

interface Props {
  title: string;
  /** Buttons after "Close". */
  actions?: ComponentChildren;
  onClose: () => void;
  children: ComponentChildren;
}

export function Dialog({ title, actions, onClose, children }: Props) {
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  useLayoutEffect(() => {
    const element = dialog.current;
    element?.showModal();
    return () => element?.close();
  }, []);
  // Unmounting also raises the close event, which the owner must not receive.
  const onEscape = () => dialog.current && onClose();
  return (
    <dialog ref={dialog} aria-labelledby={id} onClose={onEscape}>
      <h2 id={id}>{title}</h2>
      {children}
      <footer>
        <button autofocus onClick={onClose}>
          Close
        </button>
        {actions}
      </footer>
    </dialog>
  );
}

/** A list of names and values. */
export function Facts({ items }: { items: [string, ComponentChildren][] }) {
  return (
    <dl class="facts">
      {items.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}
