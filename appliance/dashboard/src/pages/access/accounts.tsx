import type { Account } from "../../api/documents";
import { change, escaped } from "../../api/request";
import { Action } from "../../components/dialog";
import { Field } from "../../components/form";
import { Card } from "../../components/layout";
import { List } from "../../components/list";
import { NewPassword, newPasswordOf } from "../../components/new_password";
import { Remove } from "../../components/remove";
import { dateColumn, nameColumn } from "../../components/table";
import { t } from "../../texts";
import { ROLE_COLUMN, RoleField } from "./fields";

export function Accounts() {
  const add = (
    <Action
      label={t.addAccount}
      kind="primary"
      done={t.saved}
      run={(value) =>
        change("POST", "/accounts", { username: value("name"), role: value("role"), password: newPasswordOf(value) })
      }
    >
      <div class="columns">
        <Field label={t.username} name="name" required />
        <RoleField />
      </div>
      <NewPassword />
    </Action>
  );
  return (
    <Card title={t.accounts} hint={t.accountsHint} actions={add}>
      <List<Account>
        path="/accounts"
        identify={(row) => row.username}
        empty={t.noUsers}
        actions={(row) => <AccountActions {...row} />}
        columns={[
          nameColumn(t.username, (row) => row.username),
          ROLE_COLUMN,
          dateColumn(t.created, (row) => row.created_at),
        ]}
      />
    </Card>
  );
}

function AccountActions({ username, role }: Account) {
  const path = escaped`/accounts/${username}`;
  return (
    <>
      <Action
        label={t.setRole}
        subject={username}
        run={(value) => change("PUT", path, { role: value("role") })}
        done={t.saved}
      >
        <RoleField present={role} />
      </Action>
      <Action
        label={t.setPassword}
        subject={username}
        effect={t.sessionsEnd}
        run={(value) => change("PUT", path, { password: newPasswordOf(value) })}
        done={t.saved}
      >
        <NewPassword />
      </Action>
      <Remove subject={username} effect={t.sessionsEnd} path={path} />
    </>
  );
}
