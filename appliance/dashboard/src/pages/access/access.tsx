import { Page, Tabs } from "../../components/layout";
import { isAdministrator } from "../../state/session";
import { t } from "../../texts";
import { Accounts } from "./accounts";
import { ApiKeys } from "./api_keys";
import { Bans } from "./bans";
import { Rules } from "./rules";
import { Users } from "./users";

export function AccessPage() {
  const ofClients = [
    { id: "users", title: t.mqttUsers, view: <Users /> },
    { id: "rules", title: t.rulesTab, view: <Rules /> },
    { id: "bans", title: t.bans, view: <Bans /> },
  ];
  const ofOperators = [
    { id: "keys", title: t.apiKeys, view: <ApiKeys /> },
    { id: "accounts", title: t.accountsTab, view: <Accounts /> },
  ];
  return (
    <Page title={t.access} hint={t.accessHint}>
      <Tabs tabs={isAdministrator() ? [...ofClients, ...ofOperators] : ofClients} />
    </Page>
  );
}
