import { request } from "../api/request";
import { Field, Form, type FormValues } from "../components/form";
import { Notice, Page } from "../components/layout";
import { NewPassword, newPasswordOf } from "../components/new_password";
import { linkTo } from "../state/address";
import { sessionStore, type Session } from "../state/session";
import { t } from "../texts";
import { Brand, Preferences } from "./brand";

/** The page without a session: the first start, or the login. */
export function Entrance({ session }: { session: Session }) {
  const first = session.state === "setup";
  return (
    <main class="entrance stack">
      <Brand />
      <div class="card">
        <Page title={first ? t.firstAdministrator : t.signIn} hint={`${t.node} ${session.node}`}>
          {session.ended && <Notice tone="neutral">{t.sessionEnded}</Notice>}
          {session.secure ? first ? <Setup /> : <Login /> : <Notice tone="bad">{t.insecure}</Notice>}
        </Page>
      </div>
      <div class="controls">
        <Preferences />
      </div>
    </main>
  );
}

function Login() {
  async function submit(value: FormValues) {
    const body = { username: value("username"), password: value("password") };
    sessionStore.set(await request("POST", "/dashboard/login", { body }));
  }
  return (
    <Form label={t.signIn} submit={submit}>
      <Field label={t.username} name="username" autocomplete="username" required />
      <Field label={t.password} name="password" type="password" autocomplete="current-password" required />
    </Form>
  );
}

function Setup() {
  async function submit(value: FormValues) {
    const body = { code: value("code"), username: value("username"), password: newPasswordOf(value) };
    sessionStore.set(await request("POST", "/dashboard/setup", { body }));
    location.hash = linkTo("overview", { welcome: "1" });
  }
  return (
    <Form label={t.createAdministrator} submit={submit}>
      <Field label={t.setupCode} hint={t.setupCodeHint} name="code" placeholder="XXXX-XXXX-XXXX" required />
      <Field label={t.username} name="username" defaultValue="admin" autocomplete="username" required />
      <NewPassword />
    </Form>
  );
}
