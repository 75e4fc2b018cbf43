// The editor of an exercise: CodeMirror, with one line that the page can mark.
import { defaultKeymap, history, historyKeymap, isolateHistory } from "@codemirror/commands";
import { javascriptLanguage } from "@codemirror/lang-javascript";
import { bracketMatching, indentOnInput, syntaxHighlighting } from "@codemirror/language";
import { Compartment } from "@codemirror/state";
import { Decoration, EditorView, keymap, lineNumbers } from "@codemirror/view";
import { classHighlighter } from "@lezer/highlight";

const MARKED = Decoration.line({ class: "is-marked" });

/**
 * Tab leaves the editor, as it leaves any other field.
 * @param {Element} parent @param {string} code
 * @param {(code: string) => void} onChange @param {() => void} onRun
 */
export function edit(parent, code, onChange, onRun) {
  const marks = new Compartment();
  const run = () => {
    onRun();
    return true;
  };
  const extensions = [
    lineNumbers(),
    history(),
    indentOnInput(),
    bracketMatching(),
    javascriptLanguage,
    syntaxHighlighting(classHighlighter),
    keymap.of([{ key: "Mod-Enter", run }, ...defaultKeymap, ...historyKeymap]),
    marks.of([]),
    EditorView.lineWrapping,
    EditorView.contentAttributes.of({ "aria-label": "Your code", tabindex: "0" }),
    EditorView.updateListener.of(({ docChanged, state }) => docChanged && onChange(`${state.doc}`)),
  ];
  const view = new EditorView({ parent, doc: code, extensions });
  return {
    /** The student can undo this. @param {string} insert */
    replace(insert) {
      const changes = { from: 0, to: view.state.doc.length, insert };
      view.dispatch({ changes, annotations: isolateHistory.of("full") });
    },
    /** @param {number} [line] */
    mark(line) {
      const { doc } = view.state;
      if (!(line >= 1 && line <= doc.lines)) return view.dispatch({ effects: marks.reconfigure([]) });
      const { from } = doc.line(line);
      const decorations = EditorView.decorations.of(Decoration.set(MARKED.range(from)));
      view.dispatch({ effects: marks.reconfigure(decorations) });
      // `scrollIntoView` would also scroll the page, away from the event that was selected.
      view.scrollDOM.scrollTop = view.lineBlockAt(from).top - view.scrollDOM.clientHeight / 2;
    },
    remove: () => view.destroy(),
  };
}
