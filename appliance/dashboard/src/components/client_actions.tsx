import { change, escaped } from "../api/request";
import { timeAfter } from "../api/stream";
import { changeQuery, linkTo } from "../state/address";
import { sessionStore } from "../state/session";
import { t } from "../texts";
import { Action, showToast } from "./dialog";
import { Checkbox, type FormValues } from "./form";
import { Name } from "./values";

interface ClientProps {
  clientid: string;
}

export const ClientLink = ({ clientid }: ClientProps) => (
  <a href={linkTo("clients", { id: clientid })}>
    <Name text={clientid} />
  </a>
);

export function Kick({ clientid }: ClientProps) {
  async function run(value: FormValues) {
    // A ban disconnects the client, too.
    if (value("ban"))
      return change("POST", "/banned", {
        as: "clientid",
        who: clientid,
        literal: true,
        by: sessionStore.get()?.username,
        until: timeAfter(3600),
      });
    return change("POST", escaped`/clients/${clientid}/disconnect`);
  }
  return (
    <Action label={t.kick} subject={clientid} kind="danger" effect={t.kickEffect} run={run} done={t.kicked}>
      <Checkbox name="ban" label={t.banForHour} />
    </Action>
  );
}

export function RemoveSession({ clientid }: ClientProps) {
  function done() {
    showToast(t.removed);
    changeQuery({ id: undefined });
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
