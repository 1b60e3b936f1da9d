import { useState } from "preact/hooks";
import { totalOf } from "../api/overview";
import { messageOf, request } from "../api/request";
import { useNodes } from "../api/stream";
import { confirmAction, showDialog } from "../components/dialog";
import { Field } from "../components/form";
import { Icon } from "../components/icon";
import { Notice } from "../components/layout";
import { NewPassword, newPasswordOf } from "../components/new_password";
import { Badge, Name } from "../components/values";
import { formatNumber, TIME_ZONE } from "../format";
import { testClient } from "../mqtt/test_client";
import { linkTo, useAddress } from "../state/address";
import { forgetSession, ROLE_TITLES, sessionStore, type Session } from "../state/session";
import { useStore } from "../state/store";
import { t } from "../texts";
import { Brand, IconButton, Preferences } from "./brand";
import { NAVIGATION } from "./navigation";

export function Sidebar({ session }: { session: Session }) {
  const { page } = useAddress();
  const [open, setOpen] = useState(false);
  return (
    <header class={open ? "sidebar open" : "sidebar"}>
      <div>
        <div class="heading">
          <Brand />
          <button class="quiet menu" aria-expanded={open} onClick={() => setOpen(!open)}>
            <Icon name="menu" />
            {t.menu}
          </button>
        </div>
        <nav aria-label={t.menu} onClick={() => setOpen(false)}>
          {NAVIGATION.map((group) => (
            <div>
              {group.title && <small>{group.title}</small>}
              {group.pages.map(({ id, title }) => (
                <a href={linkTo(id)} aria-current={id === page && "page"}>
                  <Icon name={id} />
                  {title}
                  {id === "alarms" && <AlarmCount />}
                  {id === "mqtt" && <TestClientState />}
                </a>
              ))}
            </div>
          ))}
        </nav>
        <div class="account">
          <p>
            <strong>
              <Name text={session.username} />
            </strong>
            <small>
              {ROLE_TITLES[session.role ?? "viewer"]} · {session.node}
            </small>
            <small>{t.timeZone(TIME_ZONE)}</small>
          </p>
          <div class="controls">
            <Preferences />
            <IconButton icon="access" label={t.changeOwnPassword} onClick={changePassword} />
            <IconButton icon="signOut" label={t.signOut} onClick={signOut} />
          </div>
        </div>
      </div>
    </header>
  );
}

function AlarmCount() {
  const count = totalOf(useNodes(), (node) => node.alarms_count);
  return count > 0 ? <Badge tone="bad">{formatNumber(count)}</Badge> : null;
}

const TestClientState = () => (useStore(testClient).connection ? <Badge tone="good">{t.on}</Badge> : null);

function signOut() {
  request("POST", "/dashboard/logout").then(forgetSession, (failure) => {
    if (sessionStore.get()?.state === "active") showDialog(t.signOut, <Notice tone="bad">{messageOf(failure)}</Notice>);
  });
}

function changePassword() {
  confirmAction({
    label: t.changeOwnPassword,
    effect: t.sessionsEnd,
    children: (
      <>
        <Field label={t.currentPassword} name="old" type="password" autocomplete="current-password" required />
        <NewPassword />
      </>
    ),
    run: (value) =>
      request("POST", "/dashboard/password", { body: { old_password: value("old"), password: newPasswordOf(value) } }),
    done: forgetSession,
  });
}
