import type { Account } from "../../api/documents";
import { change, escaped } from "../../api/request";
import { Action } from "../../components/dialog";
import { Search } from "../../components/filters";
import { Field } from "../../components/form";
import { Card } from "../../components/layout";
import { List } from "../../components/list";
import { NewPassword, newPasswordOf } from "../../components/new_password";
import { Remove } from "../../components/remove";
import { dateColumn, nameColumn } from "../../components/table";
import { useAddress } from "../../state/address";
import { t } from "../../texts";
import { ROLE_COLUMN, RoleField } from "./fields";

export function Accounts() {
  const { search } = useAddress().query;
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
    <Card
      title={t.accounts}
      hint={t.accountsHint}
      actions={
        <>
          <Search name="search" label={t.search} />
          {add}
        </>
      }
    >
      <List<Account>
        path="/accounts"
        query={{ like_username: search }}
        identify={(row) => row.username}
        empty={search ? t.noMatch : t.noUsers}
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
