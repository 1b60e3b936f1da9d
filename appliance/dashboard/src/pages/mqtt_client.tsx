import { useEffect, useRef, useState } from "preact/hooks";
import { showToast } from "../components/dialog";
import { Checkbox, Field, Form, Select, type Choices, type FormValues } from "../components/form";
import { Card, Empty, Notice, Page } from "../components/layout";
import { nameColumn, numberColumn, Table } from "../components/table";
import { Badge, Name } from "../components/values";
import { formatClock, formatNumber, formatPayload } from "../format";
import { MqttConnection } from "../mqtt/connection";
import type { Message } from "../mqtt/packets";
import { isAdministrator } from "../state/session";
import { t } from "../texts";

const MESSAGES_MAX = 100;
const RENDER_INTERVAL_MS = 200;
const QOS: Choices = ["0", "1", "2"].map((qos) => [qos, qos]);

type Received = Message & { number: number; at: number };

/** Keeps the newest messages, and renders them at an interval, so that a flood cannot block the page. */
function useInbox() {
  const newest = useRef<Received[]>([]);
  const [messages, setMessages] = useState(newest.current);
  useEffect(() => {
    const timer = setInterval(() => setMessages(newest.current), RENDER_INTERVAL_MS);
    return () => clearInterval(timer);
  }, []);
  function add(message: Message) {
    const number = (newest.current[0]?.number ?? 0) + 1;
    newest.current = [{ ...message, number, at: Date.now() }, ...newest.current.slice(0, MESSAGES_MAX - 1)];
  }
  return { messages, add, clear: () => (newest.current = []) };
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
  const inbox = useInbox();
  const attempt = useRef<MqttConnection>();
  const [connection, setConnection] = useState<MqttConnection>();
  const [cause, setCause] = useState("");
  useEffect(() => () => attempt.current?.close(), []);

  function onClose(why: string) {
    setConnection(undefined);
    setCause(why);
  }

  async function connect(value: FormValues) {
    const credentials = { clientId: value("clientid"), username: value("username"), password: value("password") };
    const made = (attempt.current = new MqttConnection(credentials, { onMessage: inbox.add, onClose }));
    setCause("");
    try {
      await made.accepted;
    } catch (failure) {
      made.close();
      throw failure;
    }
    setConnection(made);
  }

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
        <Connect submit={connect} />
      )}
      <Card
        title={t.receivedMessages}
        hint={t.newestShown(formatNumber(MESSAGES_MAX))}
        actions={<button onClick={inbox.clear}>{t.clear}</button>}
      >
        <Table<Received>
          rows={inbox.messages}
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

function Connect({ submit }: { submit: (value: FormValues) => Promise<void> }) {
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
    const payload = new TextEncoder().encode(value("payload"));
    await connection.publish({ topic: value("topic"), payload, qos: Number(value("qos")), retain: !!value("retain") });
    showToast(t.messageSent);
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
  const [filters, setFilters] = useState<string[]>([]);
  async function add(value: FormValues) {
    await connection.subscribe(value("filter"), Number(value("qos")));
    setFilters((before) => [...new Set([...before, value("filter")])]);
  }
  async function remove(filter: string) {
    await connection.unsubscribe(filter);
    setFilters((before) => before.filter((other) => other !== filter));
  }
  return (
    <Card title={t.subscribe}>
      <Form label={t.subscribe} submit={add}>
        <div class="columns">
          <Field label={t.topicFilter} name="filter" defaultValue="test/#" required />
          <Select label={t.qos} name="qos" choices={QOS} />
        </div>
      </Form>
      {filters.map((filter) => (
        <div key={filter} class="heading pager">
          <Name text={filter} />
          <Form label={t.unsubscribe} kind="plain" submit={() => remove(filter)} />
        </div>
      ))}
    </Card>
  );
}
