import { printable } from "../format";
import { t } from "../texts";
import { showToast } from "./dialog";

/** A command for the user's own terminal. */
export function Command({ label, text }: { label: string; text: string }) {
  const shown = printable(text);
  const copy = () =>
    navigator.clipboard.writeText(shown).then(
      () => showToast(t.copied),
      () => showToast(t.notCopied),
    );
  return (
    <div class="command">
      <small>{label}</small>
      <code class="subject">{shown}</code>
      <button aria-label={`${t.copy}: ${label}`} onClick={() => void copy()}>
        {t.copy}
      </button>
    </div>
  );
}
