import { useState } from "preact/hooks";
import { printable } from "../format";
import { t } from "../texts";

/** A text for another program, such as a command or a secret. Its outcome is no toast, which a dialog would cover. */
export function Copyable({ label, text }: { label: string; text: string }) {
  const [outcome, setOutcome] = useState("");
  const shown = printable(text);
  const copy = () =>
    navigator.clipboard.writeText(shown).then(
      () => setOutcome(t.copied),
      () => setOutcome(t.notCopied),
    );
  return (
    <div class="copyable">
      <small>{label}</small>
      <code class="subject">{shown}</code>
      <button type="button" aria-label={`${t.copy}: ${label}`} onClick={() => void copy()}>
        {t.copy}
      </button>
      <small role="status">{outcome}</small>
    </div>
  );
}
