import { t } from "../texts";
import { Field, type FormValues } from "./form";

/** The fields for the password of an account. */
export function NewPassword() {
  const input = { type: "password", autocomplete: "new-password", required: true } as const;
  return (
    <>
      <Field label={t.newPassword} hint={t.passwordHint} name="password" minLength={8} {...input} />
      <Field label={t.repeatPassword} name="repeated" {...input} />
    </>
  );
}

export function newPasswordOf(value: FormValues): string {
  if (value("password") !== value("repeated")) throw new Error(t.passwordsDiffer);
  return value("password");
}
