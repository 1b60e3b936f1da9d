import type { Rule } from "../../api/documents";
import { change } from "../../api/request";
import { Action } from "../../components/dialog";
import { Search } from "../../components/filters";
import { Field, Select, type FormValues } from "../../components/form";
import { Card } from "../../components/layout";
import { List } from "../../components/list";
import { Remove } from "../../components/remove";
import { nameColumn, proseColumn } from "../../components/table";
import { Badge } from "../../components/values";
import { useAddress } from "../../state/address";
import { t } from "../../texts";
import { ORIGIN_COLUMN } from "./fields";

const PATH = "/authorization/sources/built_in_database/rules";
const PERMISSIONS = { allow: t.allow, deny: t.deny };
const OPERATIONS = { all: t.publishAndSubscribe, publish: t.publish, subscribe: t.subscribe };
/** Only the configuration can have a rule for receiving. */
const SHOWN_OPERATIONS = { ...OPERATIONS, receive: t.receive };

const topicsOf = (rule: Rule) => rule.topics.join(", ") || t.any;

export function Rules() {
  const { search } = useAddress().query;
  return (
    <Card
      title={t.rules}
      hint={t.rulesHint}
      actions={
        <>
          <Search name="search" label={t.search} />
          <AddRule />
        </>
      }
    >
      <List<Rule>
        path={PATH}
        query={{ like: search }}
        identify={(row) => row}
        empty={search ? t.noMatch : t.noRules}
        columns={[
          proseColumn(t.topics, topicsOf),
          {
            title: t.permission,
            cell: ({ permission }) => (
              <Badge tone={permission === "allow" ? "good" : "bad"}>{PERMISSIONS[permission]}</Badge>
            ),
          },
          { title: t.operation, cell: (row) => SHOWN_OPERATIONS[row.action] },
          nameColumn(t.username, (row) => row.username),
          nameColumn(t.clientId, (row) => row.clientid),
          nameColumn(t.address, (row) => row.ipaddress),
          ORIGIN_COLUMN,
        ]}
        actions={(row) =>
          row.origin === "api" && (
            <Remove subject={topicsOf(row)} effect={t.removeRuleEffect} path={`${PATH}/${row.id}`} />
          )
        }
      />
    </Card>
  );
}

function AddRule() {
  const run = (value: FormValues) =>
    change("POST", PATH, {
      permission: value("permission"),
      action: value("action"),
      topics: [value("topic")],
      username: value("username") || undefined,
      clientid: value("clientid") || undefined,
      ipaddress: value("address") || undefined,
    });
  return (
    <Action label={t.addRule} kind="primary" run={run} done={t.saved}>
      <div class="columns">
        <Select label={t.permission} name="permission" choices={Object.entries(PERMISSIONS)} />
        <Select label={t.operation} name="action" choices={Object.entries(OPERATIONS)} />
      </div>
      <Field label={t.topicFilter} name="topic" required />
      <div class="columns">
        <Field label={t.username} name="username" placeholder={t.any} />
        <Field label={t.clientId} name="clientid" placeholder={t.any} />
      </div>
      <Field label={t.addressOrNetwork} name="address" placeholder={t.any} />
    </Action>
  );
}
