import type { ComponentType } from "preact";
import type { IconName } from "../components/icon";
import { AccessPage } from "../pages/access/access";
import { AlarmsPage } from "../pages/alarms";
import { ClientsPage } from "../pages/clients/clients";
import { ClusterPage } from "../pages/cluster/cluster";
import { ConfigurationPage } from "../pages/configuration/configuration";
import { FleetPage } from "../pages/fleet/fleet";
import { LogsPage } from "../pages/logs";
import { MqttClientPage } from "../pages/mqtt_client";
import { OverviewPage } from "../pages/overview/overview";
import { ReceiverPage } from "../pages/receiver";
import { RetainedPage } from "../pages/retained";
import { RoutesPage } from "../pages/routes";
import { SearchPage } from "../pages/search";
import { SubscriptionsPage } from "../pages/subscriptions";
import { SystemPage } from "../pages/system";
import { t } from "../texts";

interface Destination {
  /** The page in the address, and its icon. */
  id: IconName;
  title: string;
  view: ComponentType;
}

export const NAVIGATION: { title?: string; pages: Destination[] }[] = [
  {
    pages: [
      { id: "overview", title: t.overview, view: OverviewPage },
      { id: "alarms", title: t.alarms, view: AlarmsPage },
    ],
  },
  {
    title: "MQTT",
    pages: [
      { id: "clients", title: t.clients, view: ClientsPage },
      { id: "subscriptions", title: t.subscriptions, view: SubscriptionsPage },
      { id: "retained", title: t.retainedMessages, view: RetainedPage },
      { id: "mqtt", title: t.mqttClient, view: MqttClientPage },
    ],
  },
  {
    title: t.events,
    pages: [
      { id: "fleet", title: t.fleet, view: FleetPage },
      { id: "routes", title: t.routes, view: RoutesPage },
      { id: "receiver", title: t.receiver, view: ReceiverPage },
      { id: "search", title: t.search, view: SearchPage },
    ],
  },
  {
    title: t.administration,
    pages: [
      { id: "cluster", title: t.cluster, view: ClusterPage },
      { id: "configuration", title: t.configuration, view: ConfigurationPage },
      { id: "access", title: t.access, view: AccessPage },
      { id: "logs", title: t.logs, view: LogsPage },
      { id: "system", title: t.system, view: SystemPage },
    ],
  },
];

export const viewOf = (page: string) => NAVIGATION.flatMap(({ pages }) => pages).find(({ id }) => id === page)?.view;
