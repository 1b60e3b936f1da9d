import { useEffect, useState } from "preact/hooks";
import { hideToast, showToast } from "../components/dialog";
import { Checkbox, Field, Form, Select, type Choices, type FormValues } from "../components/form";
import { Card, Empty, Notice, Page } from "../components/layout";
import { nameColumn, numberColumn, Table } from "../components/table";
import { Badge, Name } from "../components/values";
import { formatClock, formatNumber, formatPayload } from "../format";
import type { MqttConnection } from "../mqtt/connection";
import {
  connect,
  inbox,
  MESSAGES_MAX,
  publish,
  subscribe,
  testClient,
  unsubscribe,
  type Received,
} from "../mqtt/test_client";
import { isAdministrator } from "../state/session";
import { useStore } from "../state/store";
import { t } from "../texts";

const RENDER_INTERVAL_MS = 200;
const QOS: Choices = ["0", "1", "2"].map((qos) => [qos, qos]);

/** Returns the messages at an interval, so that a flood cannot block the page. */
function useInbox() {
  const [messages, setMessages] = useState(inbox.get());
  useEffect(() => {
    const timer = setInterval(() => setMessages(inbox.get()), RENDER_INTERVAL_MS);
    return () => clearInterval(timer);
  }, []);
  return messages;
}

export function MqttClientPage() {
  return isAdministrator() ? (
    <TestClient />
  ) : (
    <Page title={t.mqttClient}>
      <Empty text={t.onlyAdministrators} />
    </Page>
  );
}

function TestClient() {
  const messages = useInbox();
  const { connection, cause } = useStore(testClient);
  const state = connection && (
    <>
      <Badge tone="good">{t.connected}</Badge>
      <button onClick={() => connection.close()}>{t.disconnect}</button>
    </>
  );
  return (
    <Page title={t.mqttClient} hint={t.mqttClientHint} actions={state}>
      {cause && <Notice tone="bad">{cause}</Notice>}
      {connection ? (
        <div class="split">
          <Publish connection={connection} />
          <Subscribe connection={connection} />
        </div>
      ) : (
        <Connect />
      )}
      <Card
        title={t.receivedMessages}
        hint={t.newestShown(formatNumber(MESSAGES_MAX))}
        actions={<button onClick={() => inbox.set([])}>{t.clear}</button>}
      >
        <Table<Received>
          rows={messages}
          identify={(row) => row.number}
          empty={t.noMessages}
          columns={[
            nameColumn(t.topic, (row) => row.topic),
            { title: t.payload, kind: "prose", cell: (row) => <pre>{formatPayload(row.payload)}</pre> },
            numberColumn(t.qos, (row) => row.qos),
            { title: t.retain, cell: (row) => (row.retain ? t.yes : t.no) },
            { title: t.time, cell: (row) => formatClock(row.at) },
          ]}
        />
      </Card>
    </Page>
  );
}

function Connect() {
  const submit = (value: FormValues) =>
    connect({ clientId: value("clientid"), username: value("username"), password: value("password") });
  const [clientId] = useState(`dashboard-${Math.random().toString(16).slice(2, 8)}`);
  return (
    <Card title={t.connection} hint={t.mqttCredentials}>
      <Form label={t.connect} submit={submit}>
        <div class="columns">
          <Field label={t.clientId} name="clientid" defaultValue={clientId} />
          <Field label={t.username} name="username" />
          <Field label={t.password} name="password" type="password" autocomplete="new-password" />
        </div>
      </Form>
    </Card>
  );
}

function Publish({ connection }: { connection: MqttConnection }) {
  async function submit(value: FormValues) {
    hideToast(); // It is about the previous message.
    const payload = new TextEncoder().encode(value("payload"));
    const message = { topic: value("topic"), payload, qos: Number(value("qos")), retain: !!value("retain") };
    const { unheard } = await publish(connection, message);
    showToast(unheard ? t.sentToNobody : t.messageSent);
  }
  return (
    <Card title={t.publish}>
      <Form label={t.publish} submit={submit}>
        <div class="columns">
          <Field label={t.topic} name="topic" defaultValue="test/hello" required />
          <Select label={t.qos} name="qos" choices={QOS} />
        </div>
        <Field label={t.payload} name="payload" />
        <Checkbox label={t.retain} name="retain" />
      </Form>
    </Card>
  );
}

function Subscribe({ connection }: { connection: MqttConnection }) {
  const { filters } = useStore(testClient);
  const add = (value: FormValues) => subscribe(connection, value("filter"), Number(value("qos")));
  return (
    <Card title={t.subscribe}>
      <Form label={t.subscribe} submit={add}>
        <div class="columns">
          <Field label={t.topicFilter} name="filter" defaultValue="test/#" required />
          <Select label={t.qos} name="qos" choices={QOS} />
        </div>
      </Form>
      {[...filters.keys()].map((filter) => (
        <div key={filter} class="heading pager">
          <Name text={filter} />
          <Form label={t.unsubscribe} kind="plain" submit={() => unsubscribe(connection, filter)} />
        </div>
      ))}
    </Card>
  );
}
