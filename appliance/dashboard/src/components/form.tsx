import type { ComponentChildren, ComponentProps } from "preact";
import { useId, useState } from "preact/hooks";
import { messageOf } from "../api/request";
import { timeAfter } from "../api/stream";
import { formatDuration } from "../format";
import { t } from "../texts";
import { Notice } from "./layout";
import { Prose } from "./prose";

/** Returns the value of the field with this name; "" for a checkbox that is not checked. */
export type FormValues = (name: string) => string;

/** Pairs of value and title. */
export type Choices = [string, string][];

interface FormProps {
  label: string;
  kind?: "primary" | "danger" | "plain";
  disabled?: boolean;
  submit: (value: FormValues) => unknown;
  cancel?: () => void;
  children?: ComponentChildren;
}

/** If `submit` fails, the form shows the error and keeps its input. */
export function Form({ label, kind = "primary", disabled, submit, cancel, children }: FormProps) {
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState("");

  async function onSubmit(event: SubmitEvent) {
    event.preventDefault();
    if (busy) return;
    const fields = new FormData(event.target as HTMLFormElement);
    setBusy(true);
    setError("");
    try {
      await submit((name) => String(fields.get(name) ?? ""));
    } catch (failure) {
      setError(messageOf(failure));
    }
    setBusy(false);
  }

  return (
    <form onSubmit={onSubmit}>
      {children}
      {error && (
        <Notice tone="bad">
          <Prose text={error} />
        </Notice>
      )}
      <div class="controls">
        {cancel && (
          <button type="button" onClick={cancel}>
            {t.cancel}
          </button>
        )}
        <button class={kind} disabled={disabled} aria-disabled={busy || disabled}>
          {label}
        </button>
      </div>
    </form>
  );
}

export function Field({ label, hint, ...input }: { label: string; hint?: string } & ComponentProps<"input">) {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <input
        id={id}
        aria-describedby={hint && `${id}-hint`}
        autocomplete="off"
        autocapitalize="off"
        spellcheck={false}
        {...input}
      />
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  );
}

export const optionsOf = (choices: Choices) =>
  choices.map(([value, title]) => (
    <option key={value} value={value}>
      {title}
    </option>
  ));

interface SelectProps {
  label: string;
  name: string;
  choices: Choices;
  /** The present value. It becomes the first choice, so that a form which is only confirmed changes nothing. */
  present?: string;
}

export function Select({ label, name, choices, present }: SelectProps) {
  const isPresent = ([value]: Choices[number]) => value === present;
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <select id={id} name={name}>
        {optionsOf([...choices.filter(isPresent), ...choices.filter((one) => !isPresent(one))])}
      </select>
    </div>
  );
}

type CheckboxProps = { label: string } & Pick<ComponentProps<"input">, "name" | "checked" | "onChange">;

export function Checkbox({ label, ...input }: CheckboxProps) {
  return (
    <label class="checkbox">
      <input type="checkbox" {...input} />
      {label}
    </label>
  );
}

export const durationChoices = (...seconds: number[]): Choices => seconds.map((one) => [`${one}`, formatDuration(one)]);

export function ExpiryField({ seconds }: { seconds: number[] }) {
  return <Select label={t.expiresAfter} name="expiry" choices={[...durationChoices(...seconds), ["", t.never]]} />;
}

export const expiryOf = (value: FormValues) => (value("expiry") ? timeAfter(Number(value("expiry"))) : undefined);
