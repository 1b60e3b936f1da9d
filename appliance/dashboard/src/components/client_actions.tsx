import { change, escaped } from "../api/request";
import { timeAfter } from "../api/stream";
import { linkTo, returnToList } from "../state/address";
import { sessionStore } from "../state/session";
import { t } from "../texts";
import { Action, showToast } from "./dialog";
import { Checkbox, ExpiryField, expiryOf, Field, type FormValues } from "./form";
import { Name } from "./values";

interface ClientProps {
  clientid: string;
}

export const ClientLink = ({ clientid }: ClientProps) => (
  <a href={linkTo("clients", { id: clientid })}>
    <Name text={clientid} />
  </a>
);

/** A ban disconnects the client, too. */
const ban = (who: string, until?: string, reason?: string) =>
  change("POST", "/banned", { as: "clientid", who, literal: true, by: sessionStore.get()?.username, until, reason });

export function Kick({ clientid }: ClientProps) {
  async function run(value: FormValues) {
    if (value("ban")) return ban(clientid, timeAfter(3600));
    return change("POST", escaped`/clients/${clientid}/disconnect`);
  }
  return (
    <Action label={t.kick} subject={clientid} kind="danger" effect={t.kickEffect} run={run} done={t.kicked}>
      <Checkbox name="ban" label={t.banForHour} />
    </Action>
  );
}

export function BanClient({ clientid }: ClientProps) {
  const run = (value: FormValues) => ban(clientid, expiryOf(value), value("reason"));
  return (
    <Action label={t.ban} subject={clientid} kind="danger" effect={t.banEffect} run={run} done={t.clientBanned}>
      <Field label={t.reason} name="reason" />
      <ExpiryField seconds={[3600, 86400, 7 * 86400]} />
    </Action>
  );
}

export function RemoveSession({ clientid }: ClientProps) {
  function done() {
    showToast(t.removed);
    returnToList("id");
  }
  return (
    <Action
      label={t.remove}
      subject={clientid}
      kind="danger"
      effect={t.removeSessionEffect}
      run={() => change("POST", "/clients/remove", { clientids: [clientid] })}
      done={done}
    />
  );
}
