import type { Ban } from "../../api/documents";
import { change, escaped } from "../../api/request";
import { Action } from "../../components/dialog";
import { Search } from "../../components/filters";
import { Checkbox, ExpiryField, expiryOf, Field, Select, type FormValues } from "../../components/form";
import { Card } from "../../components/layout";
import { List } from "../../components/list";
import { Remove } from "../../components/remove";
import { dateColumn, expiryColumn, nameColumn, proseColumn } from "../../components/table";
import { useAddress } from "../../state/address";
import { sessionStore } from "../../state/session";
import { t } from "../../texts";

const KINDS = {
  clientid: t.clientId,
  username: t.username,
  peerhost: t.address,
  peerhost_net: t.network,
  clientid_mask: t.clientIdMask,
  username_mask: t.usernameMask,
};

export function Bans() {
  const { search } = useAddress().query;
  const run = (value: FormValues) =>
    change("POST", "/banned", {
      as: value("kind"),
      who: value("value"),
      reason: value("reason"),
      literal: !!value("literal"),
      by: sessionStore.get()?.username,
      until: expiryOf(value),
    });
  const add = (
    <Action label={t.addBan} kind="primary" run={run} done={t.saved}>
      <div class="columns">
        <Select label={t.kind} name="kind" choices={Object.entries(KINDS)} />
        <Field label={t.value} name="value" required />
      </div>
      <Checkbox label={t.literally} name="literal" />
      <Field label={t.reason} name="reason" />
      <ExpiryField seconds={[3600, 86400, 7 * 86400]} />
    </Action>
  );
  return (
    <Card
      title={t.bans}
      hint={t.bansHint}
      actions={
        <>
          <Search name="search" label={t.search} />
          {add}
        </>
      }
    >
      <List<Ban>
        path="/banned"
        query={{ like_who: search }}
        identify={(row) => row}
        empty={search ? t.noMatch : t.noBans}
        columns={[
          nameColumn(t.value, (row) => row.who),
          {
            title: t.kind,
            cell: (row) => (
              <>
                {KINDS[row.as]}
                {row.from && <small>{t.onlyFrom(row.from)}</small>}
              </>
            ),
          },
          nameColumn(t.author, (row) => row.by),
          dateColumn(t.since, (row) => row.at),
          expiryColumn((row) => (row.until === "infinity" ? null : row.until)),
          proseColumn(t.reason, (row) => row.reason),
        ]}
        actions={(row) => (
          <Remove subject={row.who} effect={t.removeBanEffect} path={escaped`/banned/${row.as}/${row.who}`} />
        )}
      />
    </Card>
  );
}
