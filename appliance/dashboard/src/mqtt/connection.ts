import { t } from "../texts";
import {
  decodePublish,
  encodeAck,
  encodeConnect,
  encodePacket,
  encodePublish,
  encodeSubscribe,
  encodeUnsubscribe,
  KEEP_ALIVE_SECONDS,
  PacketReader,
  PacketType,
  readTwoBytes,
  type Credentials,
  type Message,
  type Packet,
} from "./packets";

const RESPONSE_TIMEOUT_MS = 30_000;
const CONNECT_ID = 0; // CONNECT has no packet id, and no other packet has this one.
const FIRST_ERROR_CODE = 0x80;

const REASONS: Record<number, string> = {
  0x86: t.badCredentials,
  0x87: t.notAuthorized,
  0x8a: t.banned,
  0x8e: t.takenOver,
  0x8f: t.invalidFilter,
  0x90: t.invalidTopic,
};

const reasonText = (code: number) => `${REASONS[code] ?? t.brokerRefused} (0x${code.toString(16)})`;

interface Listener {
  onMessage(message: Message): void;
  onClose(cause: string): void;
}

/** One connection to `/mqtt` of this node. It has the rights of its MQTT credentials, not those of the dashboard. */
export class MqttConnection {
  private readonly socket = new WebSocket(`${location.origin.replace("http", "ws")}/mqtt`, "mqtt");
  private readonly pending = new Map<number, (error?: string) => void>();
  private readonly pings = setInterval(
    () => this.socket.send(encodePacket(PacketType.pingreq)),
    500 * KEEP_ALIVE_SECONDS,
  );
  private lastId = 0;
  readonly accepted = this.response(CONNECT_ID);

  constructor(
    credentials: Credentials,
    private readonly listener: Listener,
  ) {
    const reader = new PacketReader();
    this.socket.binaryType = "arraybuffer";
    this.socket.onopen = () => this.socket.send(encodeConnect(credentials));
    this.socket.onclose = () => this.end(t.connectionClosed);
    this.socket.onmessage = ({ data }) => {
      for (const packet of reader.read(new Uint8Array(data))) this.handle(packet);
    };
  }

  subscribe(filter: string, qos: number) {
    return this.exchange((id) => encodeSubscribe(id, filter, qos));
  }

  unsubscribe(filter: string) {
    return this.exchange((id) => encodeUnsubscribe(id, filter));
  }

  async publish(message: Message) {
    if (message.qos === 0) this.socket.send(encodePublish(0, message));
    else await this.exchange((id) => encodePublish(id, message));
  }

  close() {
    if (this.socket.readyState === WebSocket.OPEN) this.socket.send(encodePacket(PacketType.disconnect));
    this.end("");
  }

  private end(cause: string) {
    clearInterval(this.pings);
    this.socket.onclose = null;
    this.socket.close();
    this.pending.forEach((finish) => finish(cause || t.connectionClosed));
    this.listener.onClose(cause);
  }

  private exchange(encode: (id: number) => Uint8Array): Promise<void> {
    this.lastId = (this.lastId % 0xffff) + 1;
    this.socket.send(encode(this.lastId));
    return this.response(this.lastId);
  }

  private response(id: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => this.end(t.noResponse), RESPONSE_TIMEOUT_MS);
      this.pending.set(id, (error) => {
        clearTimeout(timer);
        this.pending.delete(id);
        if (error) reject(new Error(error));
        else resolve();
      });
    });
  }

  private settle(id: number, code = 0) {
    this.pending.get(id)?.(code >= FIRST_ERROR_CODE ? reasonText(code) : undefined);
  }

  private handle(packet: Packet) {
    const { type, body } = packet;
    const id = readTwoBytes(body);
    switch (type) {
      case PacketType.connack:
        return this.settle(CONNECT_ID, body[1]);
      case PacketType.suback:
      case PacketType.unsuback:
        return this.settle(id, body.at(-1));
      case PacketType.puback:
      case PacketType.pubcomp:
        return this.settle(id, body[2]);
      case PacketType.pubrec:
        if ((body[2] ?? 0) >= FIRST_ERROR_CODE) return this.settle(id, body[2]);
        return this.socket.send(encodeAck(PacketType.pubrel, id));
      case PacketType.pubrel:
        return this.socket.send(encodeAck(PacketType.pubcomp, id));
      case PacketType.disconnect:
        return this.end(reasonText(body[0] ?? 0));
      case PacketType.publish: {
        const message = decodePublish(packet);
        if (message.qos > 0)
          this.socket.send(encodeAck(message.qos === 1 ? PacketType.puback : PacketType.pubrec, message.id));
        return this.listener.onMessage(message);
      }
    }
  }
}
