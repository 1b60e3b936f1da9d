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
const NO_SUBSCRIBERS = 0x10;

const REASONS: Record<number, string> = {
  0x86: t.badCredentials,
  0x87: t.notAuthorized,
  0x8a: t.banned,
  0x8e: t.takenOver,
  0x8f: t.invalidFilter,
  0x90: t.invalidTopic,
  0x95: t.tooLarge,
  0x97: t.overQuota,
};

const reasonText = (code: number) => `${REASONS[code] ?? t.brokerRefused} (0x${code.toString(16)})`;

interface Listener {
  onMessage(message: Message): void;
  onClose(cause: string): void;
}

/** One connection to `/mqtt` of this node. It has the rights of its MQTT credentials, not those of the dashboard. */
export class MqttConnection {
  private readonly socket = new WebSocket(`${location.origin.replace("http", "ws")}/mqtt`, "mqtt");
  private readonly pending = new Map<number, (outcome: number | Error) => void>();
  private readonly pings = setInterval(() => this.ping(), 500 * KEEP_ALIVE_SECONDS);
  private lastId = 0;
  private pingsSent = 0;
  private pingsAnswered = 0;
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

  /**
   * Returns whether the broker knows that nothing has received the message. QoS 0 has no acknowledgement, but `/mqtt`
   * closes the connection if it refuses a message, so the answer to a later ping proves that it was accepted.
   */
  async publish(message: Message): Promise<{ unheard: boolean }> {
    if (message.qos > 0)
      return { unheard: (await this.exchange((id) => encodePublish(id, message))) === NO_SUBSCRIBERS };
    this.socket.send(encodePublish(0, message));
    await this.response(this.ping());
    return { unheard: false };
  }

  close() {
    if (this.socket.readyState === WebSocket.OPEN) this.socket.send(encodePacket(PacketType.disconnect));
    this.end("");
  }

  /** Returns the id of the response. Pings are answered in order; their ids are negative, unlike those of packets. */
  private ping(): number {
    this.socket.send(encodePacket(PacketType.pingreq));
    return -++this.pingsSent;
  }

  private end(cause: string) {
    clearInterval(this.pings);
    this.socket.onclose = null;
    this.socket.close();
    this.pending.forEach((finish) => finish(new Error(cause || t.connectionClosed)));
    this.listener.onClose(cause);
  }

  private exchange(encode: (id: number) => Uint8Array<ArrayBuffer>): Promise<number> {
    this.lastId = (this.lastId % 0xffff) + 1;
    this.socket.send(encode(this.lastId));
    return this.response(this.lastId);
  }

  /** Returns the reason code of a success. */
  private response(id: number): Promise<number> {
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => this.end(t.noResponse), RESPONSE_TIMEOUT_MS);
      this.pending.set(id, (outcome) => {
        clearTimeout(timer);
        this.pending.delete(id);
        if (outcome instanceof Error) reject(outcome);
        else resolve(outcome);
      });
    });
  }

  private settle(id: number, code = 0) {
    this.pending.get(id)?.(code >= FIRST_ERROR_CODE ? new Error(reasonText(code)) : code);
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
      case PacketType.pingresp:
        return this.settle(-++this.pingsAnswered);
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
