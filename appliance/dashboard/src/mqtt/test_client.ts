// The state of the test client. It outlives its page, so that the user can look at the client's session on other pages,
// but not the login.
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

sessionStore.watch(() => {
  if (isAdministrator()) return;
  attempt?.close();
  inbox.set([]);
});

function onMessage(message: Message) {
  const number = (inbox.get()[0]?.number ?? 0) + 1;
  inbox.set([{ ...message, number, at: Date.now() }, ...inbox.get().slice(0, MESSAGES_MAX - 1)]);
}

function onClose(cause: string) {
  attempt = undefined;
  testClient.set({ filters: new Map(), cause });
}

export async function connect(credentials: Credentials) {
  attempt?.close();
  const made = (attempt = new MqttConnection(credentials, { onMessage, onClose }));
  testClient.set({ filters: new Map(), cause: "" });
  try {
    await made.accepted;
  } catch (failure) {
    if (attempt === made) made.close();
    testClient.set({ ...testClient.get(), cause: "" }); // The form shows it.
    throw failure;
  }
  testClient.set({ ...testClient.get(), connection: made });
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
