import type { User } from "../../api/documents";
import { change, escaped } from "../../api/request";
import { Action } from "../../components/dialog";
import { Search } from "../../components/filters";
import { Checkbox, Field } from "../../components/form";
import { Card } from "../../components/layout";
import { List } from "../../components/list";
import { Remove } from "../../components/remove";
import { nameColumn } from "../../components/table";
import { useAddress } from "../../state/address";
import { t } from "../../texts";
import { ORIGIN_COLUMN } from "./fields";

const PATH = "/authentication/password_based:built_in_database/users";

const Password = () => (
  <Field label={t.password} name="password" type="password" autocomplete="new-password" required />
);

export function Users() {
  const { search } = useAddress().query;
  const add = (
    <Action
      label={t.addUser}
      kind="primary"
      done={t.saved}
      run={(value) =>
        change("POST", PATH, {
          user_id: value("name"),
          password: value("password"),
          is_superuser: !!value("superuser"),
        })
      }
    >
      <Field label={t.username} name="name" required />
      <Password />
      <Checkbox label={t.superuserHint} name="superuser" />
    </Action>
  );
  return (
    <Card
      title={t.mqttUsers}
      hint={t.usersHint}
      actions={
        <>
          <Search name="search" label={t.search} />
          {add}
        </>
      }
    >
      <List<User>
        path={PATH}
        query={{ like_user_id: search }}
        identify={(row) => row.user_id}
        empty={search ? t.noMatch : t.noUsers}
        actions={(row) => row.origin === "api" && <UserActions {...row} />}
        columns={[
          nameColumn(t.username, (row) => row.user_id),
          { title: t.superuser, cell: (row) => (row.is_superuser ? t.yes : t.no) },
          ORIGIN_COLUMN,
        ]}
      />
    </Card>
  );
}

function UserActions({ user_id }: User) {
  const path = PATH + escaped`/${user_id}`;
  return (
    <>
      <Action
        label={t.setPassword}
        subject={user_id}
        effect={t.userEffect}
        run={(value) => change("PUT", path, { password: value("password") })}
        done={t.saved}
      >
        <Password />
      </Action>
      <Remove subject={user_id} effect={t.userEffect} path={path} />
    </>
  );
}
