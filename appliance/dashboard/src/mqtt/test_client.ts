// The state of the test client. It outlives its page, so that the user can look at the client's session on other pages,
// but not the login.
import { messageOf } from "../api/request";
import { isAdministrator, sessionStore } from "../state/session";
import { Store } from "../state/store";
import { MqttConnection } from "./connection";
import type { Credentials, Message } from "./packets";

export const MESSAGES_MAX = 100;

export type Received = Message & { number: number; at: number };

interface TestClient {
  connection?: MqttConnection;
  /** The QoS of each subscribed filter. */
  filters: Map<string, number>;
  /** Why the broker has ended the last connection. */
  cause: string;
}

export const testClient = new Store<TestClient>({ filters: new Map(), cause: "" });
/** The newest message first. */
export const inbox = new Store<Received[]>([]);

let attempt: MqttConnection | undefined;
let login: Credentials | undefined;
let publishing = false;

sessionStore.watch(() => {
  if (isAdministrator()) return;
  attempt?.close();
  login = undefined;
  inbox.set([]);
});

function onMessage(message: Message) {
  const number = (inbox.get()[0]?.number ?? 0) + 1;
  inbox.set([{ ...message, number, at: Date.now() }, ...inbox.get().slice(0, MESSAGES_MAX - 1)]);
}

function onClose(cause: string) {
  attempt = undefined;
  if (!publishing || !cause) testClient.set({ filters: new Map(), cause });
}

/** Connects, and subscribes to the filters. */
export async function connect(credentials: Credentials, filters = new Map<string, number>()) {
  attempt?.close();
  const made = (attempt = new MqttConnection(credentials, { onMessage, onClose }));
  try {
    await made.accepted;
    for (const [filter, qos] of filters) await made.subscribe(filter, qos);
  } catch (failure) {
    made.close();
    throw failure;
  }
  login = credentials;
  testClient.set({ connection: made, filters, cause: "" });
}

/** The broker refuses some messages by closing the connection. The client then connects again, so the form stays. */
export async function publish(connection: MqttConnection, message: Message) {
  publishing = true;
  try {
    return await connection.publish(message);
  } finally {
    publishing = false;
    if (!attempt && login && testClient.get().connection) await reconnect(login);
  }
}

async function reconnect(credentials: Credentials) {
  await connect(credentials, testClient.get().filters).catch((failure) => onClose(messageOf(failure)));
}

export async function subscribe(connection: MqttConnection, filter: string, qos: number) {
  await connection.subscribe(filter, qos);
  testClient.set({ ...testClient.get(), filters: new Map(testClient.get().filters).set(filter, qos) });
}

export async function unsubscribe(connection: MqttConnection, filter: string) {
  await connection.unsubscribe(filter);
  const filters = new Map([...testClient.get().filters].filter(([other]) => other !== filter));
  testClient.set({ ...testClient.get(), filters });
}
