import type { ApiKey, NewKey } from "../../api/documents";
import { change, escaped } from "../../api/request";
import { nodeTime } from "../../api/stream";
import { Copyable } from "../../components/copyable";
import { Action, showDialog } from "../../components/dialog";
import { Search } from "../../components/filters";
import { ExpiryField, expiryOf, Field, type FormValues } from "../../components/form";
import { Card, Notice } from "../../components/layout";
import { List } from "../../components/list";
import { Remove } from "../../components/remove";
import { dateColumn, expiryColumn, nameColumn, proseColumn } from "../../components/table";
import { Badge } from "../../components/values";
import { useAddress } from "../../state/address";
import { t } from "../../texts";
import { ROLE_COLUMN, RoleField } from "./fields";

function showSecret({ api_key, api_secret }: NewKey) {
  showDialog(
    t.keyCreated,
    <>
      <Notice tone="warn">{t.secretOnce}</Notice>
      <Copyable label={t.name} text={api_key} />
      <Copyable label={t.secret} text={api_secret} />
    </>,
  );
}

function KeyState({ enable, expired_at }: ApiKey) {
  if (Date.parse(expired_at) <= nodeTime()) return <Badge tone="bad">{t.expired}</Badge>;
  return <Badge tone={enable ? "good" : "warn"}>{enable ? t.enabled : t.disabled}</Badge>;
}

function KeyActions({ name, enable }: ApiKey) {
  const path = escaped`/api_key/${name}`;
  return (
    <>
      <Action
        label={enable ? t.disable : t.enable}
        subject={name}
        effect={enable ? t.removeKeyEffect : t.enableKeyEffect}
        run={() => change("PUT", path, { enable: !enable })}
        done={t.saved}
      />
      <Remove subject={name} effect={t.removeKeyEffect} path={path} />
    </>
  );
}

export function ApiKeys() {
  const { search } = useAddress().query;
  const run = (value: FormValues) =>
    change<NewKey>("POST", "/api_key", {
      name: value("name"),
      role: value("role"),
      categories: value("categories").match(/[^\s,]+/g) ?? undefined,
      desc: value("description"),
      expired_at: expiryOf(value),
    });
  const add = (
    <Action label={t.addKey} kind="primary" run={run} done={showSecret}>
      <Field label={t.name} name="name" required />
      <Field label={t.description} name="description" />
      <div class="columns">
        <RoleField more={[["consumer", t.consumer]]} />
        <ExpiryField seconds={[365 * 86400, 30 * 86400]} />
      </div>
      <Field label={t.categories} name="categories" hint={t.keyCategoriesHint} />
    </Action>
  );
  return (
    <Card
      title={t.apiKeys}
      hint={t.apiKeysHint}
      actions={
        <>
          <Search name="search" label={t.search} />
          {add}
        </>
      }
    >
      <List<ApiKey>
        path="/api_key"
        query={{ like_name: search }}
        identify={(row) => row.name}
        empty={search ? t.noMatch : t.noKeys}
        columns={[
          nameColumn(t.name, (row) => row.name),
          { title: t.state, cell: (row) => <KeyState {...row} /> },
          ROLE_COLUMN,
          proseColumn(t.categories, (row) => row.categories?.join(", ") ?? ""),
          dateColumn(t.created, (row) => row.created_at),
          expiryColumn((row) => (row.expired_at === "infinity" ? null : row.expired_at)),
          proseColumn(t.description, (row) => row.desc),
        ]}
        actions={(row) => <KeyActions {...row} />}
      />
    </Card>
  );
}
