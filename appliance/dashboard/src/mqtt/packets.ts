// The packets of MQTT 5.0 that the test client uses. It sends no properties and skips those that it receives.

export enum PacketType {
  connect = 1,
  connack,
  publish,
  puback,
  pubrec,
  pubrel,
  pubcomp,
  subscribe,
  suback,
  unsubscribe,
  unsuback,
  pingreq,
  pingresp,
  disconnect,
}

export interface Packet {
  type: PacketType;
  flags: number;
  body: Uint8Array;
}

export interface Credentials {
  clientId: string;
  username: string;
  password: string;
}

export interface Message {
  topic: string;
  payload: Uint8Array;
  qos: number;
  retain: boolean;
}

export const KEEP_ALIVE_SECONDS = 120; // Browsers run the timers of a hidden page once a minute.
const NO_PROPERTIES = 0;

const twoBytes = (value: number) => [value >> 8, value & 0xff];
const varint = (value: number): number[] => (value < 0x80 ? [value] : [(value & 0x7f) | 0x80, ...varint(value >> 7)]);

function utf8(text: string): number[] {
  const bytes = new TextEncoder().encode(text);
  return [...twoBytes(bytes.length), ...bytes];
}

export function encodePacket(type: PacketType, flags = 0, body: number[] = []): Uint8Array<ArrayBuffer> {
  return Uint8Array.from([(type << 4) | flags, ...varint(body.length), ...body]);
}

export function encodeConnect({ clientId, username, password }: Credentials): Uint8Array<ArrayBuffer> {
  const cleanStart = 0x02;
  const flags = cleanStart | (username ? 0x80 : 0) | (password ? 0x40 : 0);
  const header = [...utf8("MQTT"), 5, flags, ...twoBytes(KEEP_ALIVE_SECONDS), NO_PROPERTIES];
  const login = [username, password].filter(Boolean).flatMap(utf8);
  return encodePacket(PacketType.connect, 0, [...header, ...utf8(clientId), ...login]);
}

export function encodePublish(id: number, { topic, payload, qos, retain }: Message): Uint8Array<ArrayBuffer> {
  const body = [...utf8(topic), ...(qos > 0 ? twoBytes(id) : []), NO_PROPERTIES, ...payload];
  return encodePacket(PacketType.publish, (qos << 1) | Number(retain), body);
}

export const encodeSubscribe = (id: number, filter: string, qos: number) =>
  encodePacket(PacketType.subscribe, 2, [...twoBytes(id), NO_PROPERTIES, ...utf8(filter), qos]);

export const encodeUnsubscribe = (id: number, filter: string) =>
  encodePacket(PacketType.unsubscribe, 2, [...twoBytes(id), NO_PROPERTIES, ...utf8(filter)]);

export const encodeAck = (type: PacketType, id: number) =>
  encodePacket(type, type === PacketType.pubrel ? 2 : 0, twoBytes(id));

export const readTwoBytes = (bytes: Uint8Array, at = 0) => ((bytes[at] ?? 0) << 8) | (bytes[at + 1] ?? 0);

/** Returns the bounds of the bytes that follow their variable-length size, or undefined if they are incomplete. */
function readSized(bytes: Uint8Array, at: number): { begin: number; end: number } | undefined {
  let size = 0;
  for (const [index, byte] of bytes.subarray(at, at + 4).entries()) {
    size |= (byte & 0x7f) << (7 * index);
    const begin = at + index + 1;
    if (byte < 0x80) return begin + size <= bytes.length ? { begin, end: begin + size } : undefined;
  }
}

/** Cuts packets out of WebSocket frames, whose limits need not be those of packets [MQTT-6.0.0-2]. */
export class PacketReader {
  private rest = new Uint8Array();

  *read(frame: Uint8Array): Generator<Packet> {
    let input = new Uint8Array(this.rest.length + frame.length);
    input.set(this.rest);
    input.set(frame, this.rest.length);
    for (let body = readSized(input, 1); body; body = readSized(input, 1)) {
      const first = input[0] ?? 0;
      yield { type: first >> 4, flags: first & 0x0f, body: input.subarray(body.begin, body.end) };
      input = input.subarray(body.end);
    }
    this.rest = input;
  }
}

export function decodePublish({ flags, body }: Packet): Message & { id: number } {
  const qos = (flags >> 1) & 3;
  const topicEnd = 2 + readTwoBytes(body);
  const properties = readSized(body, qos > 0 ? topicEnd + 2 : topicEnd);
  return {
    id: qos > 0 ? readTwoBytes(body, topicEnd) : 0,
    topic: new TextDecoder().decode(body.subarray(2, topicEnd)),
    payload: body.subarray(properties?.end),
    qos,
    retain: (flags & 1) === 1,
  };
}
