// The dialog and the toast belong to the frame: they stay when a live table removes the row that has opened them.
import type { ComponentChildren } from "preact";
import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import { printable } from "../format";
import { isAdministrator } from "../state/session";
import { Store, useStore } from "../state/store";
import { t } from "../texts";
import { Form, type FormValues } from "./form";
import { Icon } from "./icon";
import { Name } from "./values";

const TOAST_MS = 6000;

interface DialogProps {
  title: string;
  content: ComponentChildren;
}

const dialogStore = new Store<DialogProps | null>(null);
const toastStore = new Store<{ text: string } | null>(null);

export const closeDialog = () => dialogStore.set(null);
export const showToast = (text: string) => toastStore.set({ text });
export const hideToast = () => toastStore.set(null);

/** Opens a dialog that has no action. */
export function showDialog(title: string, content: ComponentChildren) {
  dialogStore.set({
    title,
    content: (
      <Form key="result" label={t.close} submit={closeDialog}>
        {content}
      </Form>
    ),
  });
}

interface ActionProps<Result> {
  label: string;
  /** The name of the object that the action changes. */
  subject?: string;
  /** The consequence, which the user reads before confirming. */
  effect?: string;
  kind?: "primary" | "danger";
  run: (value: FormValues) => Promise<Result>;
  /** The text of the toast, or a function that presents the result. */
  done: string | ((result: Result) => void);
  /** The fields of the dialog. */
  children?: ComponentChildren;
}

/** A button that changes something after a confirmation. Viewers do not get it. */
export function Action<Result>(action: ActionProps<Result>) {
  if (!isAdministrator()) return null;
  const { label, subject, kind } = action;
  return (
    <button
      class={kind === "primary" ? kind : undefined}
      aria-label={subject && `${label}: ${printable(subject)}`}
      onClick={() => confirmAction(action)}
    >
      {label}
    </button>
  );
}

export function confirmAction<Result>({ label, subject, effect, kind, run, done, children }: ActionProps<Result>) {
  async function submit(value: FormValues) {
    const result = await run(value);
    if (dialogStore.get()?.content === content) closeDialog();
    if (typeof done === "string") showToast(done);
    else done(result);
  }
  const content = (
    <Form label={label} kind={kind} submit={submit} cancel={closeDialog}>
      {subject && (
        <p class="subject">
          <Name text={subject} />
        </p>
      )}
      {effect && <p>{effect}</p>}
      {children}
    </Form>
  );
  dialogStore.set({ title: label, content });
}

function Dialog({ title, content }: DialogProps) {
  const element = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const dialog = element.current;
    dialog?.showModal();
    return () => dialog?.close(); // Returns the focus to the button.
  }, [content]);
  return (
    <dialog ref={element} aria-label={title} onCancel={closeDialog}>
      <h2>{title}</h2>
      {content}
    </dialog>
  );
}

export function Overlays() {
  const dialog = useStore(dialogStore);
  const toast = useStore(toastStore);
  useEffect(() => closeDialog, []); // A dialog may show a secret, which must not outlive the session.
  useEffect(() => {
    if (!toast) return;
    const timer = setTimeout(hideToast, TOAST_MS);
    return () => clearTimeout(timer);
  }, [toast]);
  return (
    <>
      {dialog && <Dialog {...dialog} />}
      <div role="status">
        {toast && (
          <p class="toast">
            <Icon name="check" />
            {toast.text}
          </p>
        )}
      </div>
    </>
  );
}
