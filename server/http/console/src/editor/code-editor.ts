// The text editor, on CodeMirror. It lives in a shadow root, where CodeMirror uses constructed style sheets. In the
// document it would add a <style> element, which the content security policy forbids.

import {
  acceptCompletion,
  autocompletion,
  closeBrackets,
  closeBracketsKeymap,
  closeCompletion,
  moveCompletionSelection,
  selectedCompletion,
} from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { bracketMatching, HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { Compartment } from "@codemirror/state";
import { EditorView, keymap, lineNumbers, placeholder } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import { type Relation, sqlLanguage } from "./completion";

const HIGHLIGHTING = HighlightStyle.define([
  { tag: tags.keyword, color: "var(--accent-text)" },
  { tag: [tags.typeName, tags.standard(tags.name)], color: "var(--code-type)" },
  { tag: tags.string, color: "var(--good)" },
  { tag: [tags.number, tags.bool, tags.null], color: "var(--warning)" },
  { tag: tags.comment, color: "var(--muted)", fontStyle: "italic" },
]);

const THEME = EditorView.theme({
  "&": { height: "100%", fontSize: "13px" },
  "&.cm-focused": { outline: "none" },
  ".cm-scroller": { fontFamily: "var(--mono)", lineHeight: "1.6" },
  ".cm-content": { padding: "12px 0", caretColor: "var(--text)" },
  ".cm-gutters": { background: "var(--surface)", color: "var(--muted)", border: "none", padding: "0 4px 0 12px" },
  ".cm-placeholder": { color: "var(--muted)" },
  ".cm-tooltip": {
    background: "var(--surface)",
    border: "1px solid var(--border-strong)",
    borderRadius: "6px",
    boxShadow: "var(--shadow)",
    overflow: "hidden",
  },
  ".cm-tooltip.cm-tooltip-autocomplete > ul": { fontFamily: "var(--mono)" },
  ".cm-tooltip.cm-tooltip-autocomplete > ul > li": { padding: "4px 10px" },
  ".cm-tooltip.cm-tooltip-autocomplete > ul > li[aria-selected]": {
    background: "var(--accent-soft)",
    color: "var(--accent-text)",
  },
  ".cm-completionDetail": { color: "var(--muted)", fontStyle: "normal", marginLeft: "1.5em" },
  ".cm-completionMatchedText": { textDecoration: "none", fontWeight: "700" },
});

/** Accepts the selected completion, or else the first. */
function acceptAnyCompletion(view: EditorView): boolean {
  if (!selectedCompletion(view.state)) moveCompletionSelection(true)(view);
  return acceptCompletion(view);
}

/** Unless a completion list is open, the Tab key is left to the browser, so the editor never traps the focus. */
export class CodeEditor {
  private readonly language = new Compartment();
  private readonly view: EditorView;

  constructor(host: HTMLElement, onRun: () => void) {
    const root = host.attachShadow({ mode: "open" });
    const run = () => (onRun(), true);
    this.view = new EditorView({
      root,
      parent: root,
      extensions: [
        keymap.of([
          { key: "Mod-Enter", run },
          { key: "Tab", run: acceptAnyCompletion },
          ...closeBracketsKeymap,
          ...defaultKeymap,
          ...historyKeymap,
        ]),
        this.language.of(sqlLanguage([])),
        // With a selected entry, Enter after a short alias would insert a keyword instead of a line break.
        autocompletion({ icons: false, selectOnOpen: false }),
        bracketMatching(),
        closeBrackets(),
        history(),
        lineNumbers(),
        placeholder("SELECT * FROM cairn_instance;"),
        syntaxHighlighting(HIGHLIGHTING),
        EditorView.contentAttributes.of({ "aria-label": "SQL" }),
        EditorView.lineWrapping,
        THEME,
      ],
    });
  }

  /** Returns the selection, or the whole text if nothing is selected, and its offset. */
  script(): { text: string; from: number } {
    const { state } = this.view;
    const { from, to } = state.selection.main.empty ? { from: 0, to: state.doc.length } : state.selection.main;
    return { text: state.sliceDoc(from, to), from };
  }

  /** Replaces the selection, or inserts at the cursor. */
  insert(text: string) {
    this.view.dispatch(this.view.state.replaceSelection(text));
    this.focus();
  }

  /** Replaces the text. Undo restores the previous one. */
  setText(text: string) {
    this.view.dispatch({ changes: { from: 0, to: this.view.state.doc.length, insert: text } });
    this.moveCursor(text.length);
    this.focus();
  }

  setRelations(relations: Relation[]) {
    this.view.dispatch({ effects: this.language.reconfigure(sqlLanguage(relations)) });
  }

  /** Returns the line and column of an offset, both counted from 1. */
  locate(offset: number): string {
    const { doc } = this.view.state;
    const line = doc.lineAt(Math.min(offset, doc.length));
    return `line ${line.number}, column ${offset - line.from + 1}`;
  }

  closeCompletion() {
    closeCompletion(this.view);
  }

  focus() {
    this.view.focus();
  }

  destroy() {
    this.view.destroy();
  }

  private moveCursor(offset: number) {
    this.view.dispatch({ selection: { anchor: Math.min(offset, this.view.state.doc.length) }, scrollIntoView: true });
  }
}
