// Outbox and Client: the order of disk and network, records of earlier processes, and the packets of a connection.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <set>

#include "core/bridge/client.h"

namespace ph::bridge {
namespace {

using mqtt::PacketType;
using testing::ElementsAre;
using testing::IsEmpty;

std::vector<Message> messages(size_t count) {
  std::vector<Message> out(count);
  for (size_t i = 0; i < count; ++i) out[i].topic = "t" + std::to_string(i);
  return out;
}

void save(Outbox& outbox) {
  std::string record;
  outbox.save(record, false);
  outbox.saved();
}

/// Sends all that may leave, and returns the packet ids.
std::vector<uint16_t> publish(Outbox& outbox, size_t in_flight_max = 100) {
  std::vector<uint16_t> out;
  outbox.send_messages({.messages = in_flight_max}, [&](const Message&, uint16_t id, uint8_t, bool) {
    out.push_back(id);
    return Outbox::Sent::yes;
  });
  return out;
}
std::vector<uint16_t> release(Outbox& outbox) {
  std::vector<uint16_t> out;
  outbox.send_releases([&](uint16_t id) { out.push_back(id); });
  return out;
}

TEST(Outbox, sends_and_releases_only_what_is_on_disk) {
  Outbox outbox;
  outbox.connected(true);
  const uint64_t run = outbox.add(StreamId{1}, {0, 0}, 2, messages(3));
  EXPECT_TRUE(outbox.changed());
  EXPECT_THAT(publish(outbox), IsEmpty());
  save(outbox);
  EXPECT_THAT(publish(outbox, 2), ElementsAre(1, 2));
  outbox.received(2, {}, false);
  EXPECT_FALSE(outbox.changed()) << "the first one is still missing";
  outbox.received(1, {}, false);
  EXPECT_THAT(release(outbox), IsEmpty());
  save(outbox);
  EXPECT_THAT(release(outbox), ElementsAre(1, 2));
  outbox.completed(1);
  outbox.completed(2);
  EXPECT_THAT(publish(outbox), ElementsAre(3));
  outbox.received(3, {}, false);
  save(outbox);
  EXPECT_THAT(release(outbox), ElementsAre(3));
  EXPECT_THAT(outbox.take_events(), IsEmpty());
  outbox.completed(3);
  ASSERT_EQ(outbox.take_events().size(), 1U);
  outbox.forget(run, {3, 0});
  EXPECT_EQ(outbox.messages() + outbox.in_flight() + outbox.bytes(), 0U);
  EXPECT_EQ(outbox.progress().complete(StreamId{1}), (Place{3, 0}));
  outbox.progress().passed(StreamId{1}, 3);
  EXPECT_EQ(outbox.progress().complete(StreamId{1}), Place{});
}

TEST(Outbox, sends_the_message_for_which_accepted_ones_wait) {
  Outbox outbox;
  outbox.connected(true);
  outbox.add(StreamId{1}, {0, 0}, 2, messages(3));
  save(outbox);
  ASSERT_THAT(publish(outbox), ElementsAre(1, 2, 3));
  outbox.received(2, {}, false);
  outbox.received(3, {}, false);
  outbox.connected(true);
  EXPECT_THAT(publish(outbox, 1), ElementsAre(1));
  EXPECT_THAT(publish(outbox, 1), IsEmpty());
  outbox.received(1, {}, false);
  save(outbox);
  EXPECT_THAT(release(outbox), ElementsAre(1, 2, 3));
}

TEST(Outbox, releases_the_messages_of_a_stream_in_their_order) {
  Outbox outbox;
  outbox.connected(true);
  outbox.add(StreamId{1}, {0, 0}, 2, messages(1));
  outbox.add(StreamId{1}, {1, 0}, 2, messages(1));
  outbox.add(StreamId{2}, {0, 0}, 2, messages(1));
  save(outbox);
  ASSERT_THAT(publish(outbox), ElementsAre(1, 2, 3));
  outbox.received(2, {}, false);
  outbox.received(3, {}, false);
  save(outbox);
  EXPECT_THAT(release(outbox), ElementsAre(3));
  outbox.received(1, {}, false);
  save(outbox);
  EXPECT_THAT(release(outbox), ElementsAre(1, 2));
}

TEST(Outbox, counts_repetitions_if_the_broker_has_no_qos_2) {
  Outbox outbox;
  outbox.connected(true, false, 1);
  outbox.add(StreamId{1}, {0, 0}, 2, messages(2));
  save(outbox);
  ASSERT_THAT(publish(outbox), ElementsAre(1, 2));
  outbox.connected(true, false, 1);
  const std::vector<RunEvent> events = outbox.take_events();
  ASSERT_EQ(events.size(), 1U);
  EXPECT_EQ(events[0].messages, 2U);
}

TEST(Outbox, uses_no_packet_id_twice_at_the_same_time) {
  Outbox outbox;
  outbox.connected(true);
  outbox.add(StreamId{1}, {0, 0}, 1, messages(1));
  save(outbox);
  ASSERT_THAT(publish(outbox), ElementsAre(1)) << "is never acknowledged";
  for (uint64_t i = 1; i < 1000; ++i) {
    const uint64_t run = outbox.add(StreamId{2}, {i, 0}, 1, messages(Outbox::kRunMessagesMax));
    save(outbox);
    const std::vector<uint16_t> ids = publish(outbox, SIZE_MAX);
    ASSERT_EQ(ids.size(), Outbox::kRunMessagesMax);
    ASSERT_GT(ids.front(), 1);
    ASSERT_LE(ids.back(), Outbox::kPacketIdMax);
    for (const uint16_t id : ids) outbox.acknowledged(id, {}, false);
    outbox.forget(run, {i + 1, 0});
  }
}

TEST(Outbox, continues_an_earlier_process) {
  std::string record;
  {
    Outbox before;
    before.connected(true);
    before.add(StreamId{7}, {10, 2}, 2, messages(4));
    save(before);
    publish(before, 3);
    before.received(1, {}, false);
    before.save(record, false);
  }
  Outbox outbox;
  Reader in(record);
  ASSERT_TRUE(outbox.load(in));
  ASSERT_EQ(outbox.restored().size(), 1U);
  EXPECT_EQ(outbox.restored()[0].first, (Place{10, 2}));
  outbox.connected(true);
  EXPECT_THAT(release(outbox), ElementsAre(1)) << "the broker has it";
  EXPECT_THAT(publish(outbox), IsEmpty()) << "their content is still to come";
  ASSERT_TRUE(outbox.fill(outbox.restored()[0].run, messages(4)));
  EXPECT_THAT(publish(outbox), ElementsAre(2, 3, 4));
}

TEST(Outbox, reports_a_refused_message_again_after_a_restart) {
  std::string record;
  {
    Outbox before;
    before.connected(true);
    before.add(StreamId{7}, {10, 0}, 1, messages(2));
    save(before);
    publish(before);
    before.acknowledged(1, "not_authorized", false);
    before.save(record, false);
  }
  Outbox outbox;
  Reader in(record);
  ASSERT_TRUE(outbox.load(in));
  ASSERT_TRUE(outbox.fill(outbox.restored()[0].run, messages(2)));
  const std::vector<RunEvent> events = outbox.take_events();
  ASSERT_EQ(events.size(), 1U);
  EXPECT_EQ(events[0].kind, RunEvent::Kind::refused);
  EXPECT_EQ(events[0].message, 0U);
  EXPECT_EQ(events[0].reason, "not_authorized");
  outbox.connected(true);
  EXPECT_THAT(publish(outbox), IsEmpty()) << "the second one may arrive twice, and is counted before that";
}

TEST(Outbox, refuses_damaged_records) {
  Outbox whole;
  whole.connected(true);
  whole.add(StreamId{7}, {10, 2}, 2, messages(4));
  save(whole);
  publish(whole);
  whole.received(1, "not_authorized", false);
  whole.add(StreamId{8}, {0, 0}, 1, messages(1));
  std::string record;
  whole.save(record, false);
  for (size_t size = 0; size < record.size(); ++size) {
    Outbox outbox;
    Reader in(ByteView(record).substr(0, size));
    EXPECT_FALSE(outbox.load(in)) << size;
  }
  for (size_t i = 0; i < record.size(); ++i) {
    std::string flipped = record;
    flipped[i] = static_cast<char>(flipped[i] ^ 0x55);
    Outbox outbox;
    Reader in(flipped);
    if (outbox.load(in)) outbox.connected(false);  // no crash
  }
}

/// Runs a client, and writes down its packets.
struct Script {
  explicit Script(ClientOptions options) : client(std::move(options), random) {}
  /// Returns the packets and other effects since the last call.
  std::vector<std::string> take() {
    std::vector<std::string> out;
    while (client.record_due()) {
      (void)client.record();
      client.record_written(now);
    }
    for (auto effects = client.take_effects(); !effects.empty(); effects = client.take_effects())
      for (const Effect& e : effects) apply(e, out);
    return out;
  }
  void apply(const Effect& e, std::vector<std::string>& out) {
    if (const auto* send = std::get_if<effect::Send>(&e))
      out.emplace_back(name(mqtt::next_frame(send->bytes + std::string(send->payload.view()), 1 << 20)->frame->type));
    if (std::holds_alternative<effect::Connect>(e)) out.emplace_back("-> connect");
    if (const auto* end = std::get_if<effect::Disconnect>(&e)) out.push_back("-> close: " + end->reason);
    if (const auto* store = std::get_if<effect::Store>(&e)) {
      out.push_back("-> store " + store->message.topic);
      last = store->message;
    }
    if (std::holds_alternative<effect::Release>(e)) out.emplace_back("-> delete id");
    if (std::holds_alternative<effect::Reset>(e)) client.reset_done(now);
  }
  template <class Packet>
  void receive(const Packet& packet, mqtt::Version version = mqtt::Version::v5) {
    std::string bytes;
    encode(packet, version, bytes);
    client.receive(bytes, now);
  }
  void pass(Duration time) {
    now += time;
    client.tick(now);
  }
  void reconnect() {
    client.closed("cut", now);
    pass(10s);
    client.opened({}, now);
  }
  Instant now{std::chrono::hours(1)};
  Random random{1};
  Client client;
  Received last;
};

TEST(Client, has_a_connection_in_this_order) {
  Script s({.client_id = "gw", .subscriptions = {{"a", 2}}});
  s.client.start(s.now);
  EXPECT_THAT(s.take(), ElementsAre("-> connect"));
  s.client.opened({}, s.now);
  EXPECT_THAT(s.take(), ElementsAre("connect"));
  s.receive(mqtt::Connack{});
  EXPECT_THAT(s.take(), ElementsAre("subscribe"));
  s.receive(mqtt::Suback{Outbox::kPacketIdMax + 1, {mqtt::ReasonCode::granted_qos_2}, {}});
  s.receive(mqtt::Publish{.topic = "a", .payload = "x", .packet_id = 5, .qos = 2});
  EXPECT_THAT(s.take(), ElementsAre("-> store a"));
  s.receive(mqtt::Publish{.topic = "a", .payload = "x", .packet_id = 5, .qos = 2, .dup = true});
  EXPECT_THAT(s.take(), IsEmpty()) << "PUBREC follows when it is stored";
  s.client.stored(s.last);
  EXPECT_THAT(s.take(), ElementsAre("pubrec"));
  s.receive(mqtt::Ack{PacketType::pubrel, 5, {}, {}});
  EXPECT_THAT(s.take(), ElementsAre("-> delete id"));
  s.client.released(5);
  EXPECT_THAT(s.take(), ElementsAre("pubcomp"));
  s.pass(60s);
  EXPECT_THAT(s.take(), ElementsAre("pingreq"));
  s.pass(15s);
  EXPECT_THAT(s.take(), ElementsAre("-> close: the broker did not answer PINGREQ"));
  s.pass(1s);
  EXPECT_THAT(s.take(), ElementsAre("-> connect"));
}

TEST(Client, deletes_an_unknown_session_of_version_3_first) {
  Script s({.version = mqtt::Version::v311, .client_id = "gw"});
  s.client.start(s.now);
  s.client.opened({}, s.now);
  s.receive(mqtt::Connack{}, mqtt::Version::v311);
  EXPECT_THAT(s.take(), ElementsAre("-> connect", "connect", "disconnect", "-> close: "));
  s.client.tick(s.now);
  s.client.opened({}, s.now);
  s.receive(mqtt::Connack{}, mqtt::Version::v311);
  EXPECT_THAT(s.take(), ElementsAre("-> connect", "connect"));
  EXPECT_EQ(s.client.state(), Client::State::ready);
}

TEST(Client, releases_a_repeated_message_whose_packet_id_is_in_use) {
  Script s({.client_id = "gw"});
  s.client.start(s.now);
  s.client.opened({}, s.now);
  s.receive(mqtt::Connack{});
  s.client.outbox().add(StreamId{1}, {0, 0}, 2, messages(1));
  EXPECT_THAT(s.take(), ElementsAre("-> connect", "connect", "publish"));
  s.reconnect();
  s.receive(mqtt::Connack{.session_present = true});
  EXPECT_THAT(s.take(), ElementsAre("-> connect", "connect", "publish"));
  s.receive(mqtt::Ack{PacketType::pubrec, 1, mqtt::ReasonCode::packet_identifier_in_use, {}});
  EXPECT_THAT(s.take(), ElementsAre("pubrel"));
}

TEST(Client, trusts_no_session_that_may_have_begun_without_an_answer) {
  Script s({.client_id = "gw"});
  s.client.start(s.now);
  s.client.opened({}, s.now);
  s.receive(mqtt::Connack{});
  const uint64_t run = s.client.outbox().add(StreamId{1}, {0, 0}, 2, messages(1));
  s.receive(mqtt::Publish{.topic = "a", .payload = "x", .packet_id = 5, .qos = 2});
  s.take();
  s.client.stored(s.last);
  s.receive(mqtt::Ack{PacketType::pubrec, 1, {}, {}});
  EXPECT_THAT(s.take(), ElementsAre("pubrec", "pubrel"));
  s.reconnect();  // without a CONNACK
  s.reconnect();
  s.receive(mqtt::Connack{.session_present = true});
  EXPECT_THAT(s.take(), ElementsAre("-> connect", "connect", "-> connect", "connect"));
  const std::vector<RunEvent> events = s.client.outbox().take_events();
  ASSERT_EQ(events.size(), 1U);
  EXPECT_EQ(events[0].kind, RunEvent::Kind::uncertain);
  s.client.outbox().counted(run);
  s.client.pump(s.now);
  EXPECT_THAT(s.take(), ElementsAre("publish"));
  s.receive(mqtt::Publish{.topic = "b", .payload = "x", .packet_id = 5, .qos = 2});
  EXPECT_THAT(s.take(), ElementsAre("-> store b"));
}

TEST(Client, waits_for_an_acknowledgement_while_a_long_message_is_on_its_way) {
  Script s({.client_id = "gw"});
  s.client.start(s.now);
  s.client.opened({}, s.now);
  s.receive(mqtt::Connack{});
  std::vector<Message> one = messages(1);
  one[0].payload = Slice(std::string(500'000, 'x'));
  s.client.outbox().add(StreamId{1}, {0, 0}, 1, std::move(one));
  s.take();
  for (uint64_t seconds = 15; seconds <= 480; seconds += 15) {
    s.client.transmitted(seconds * 1000, s.now + 15s);
    s.pass(15s);
    ASSERT_EQ(s.client.state(), Client::State::ready) << seconds;
  }
  s.pass(15s);
  EXPECT_EQ(s.client.state(), Client::State::idle);
}

TEST(Client, says_why_a_broker_refuses) {
  Script s({.client_id = "gw"});
  s.client.start(s.now);
  s.client.opened({}, s.now);
  mqtt::Connack refusal;
  refusal.reason = mqtt::ReasonCode::not_authorized;
  refusal.properties.reason_string = "no such client";
  s.receive(refusal);
  EXPECT_THAT(s.take(), ElementsAre("-> connect", "connect", "-> close: refused: not_authorized: no such client"));
  s.client.closed("again", s.now);
  EXPECT_EQ(s.client.state(), Client::State::idle);
}

TEST(Client, its_acknowledgements_are_answers) {
  Script s({.client_id = "gw"});
  s.client.start(s.now);
  s.client.opened({}, s.now);
  s.receive(mqtt::Connack{});
  s.take();
  s.receive(mqtt::Ack{PacketType::pubrel, 7, {}, {}});
  const std::vector<Effect> effects = s.client.take_effects();
  ASSERT_EQ(effects.size(), 1U);
  EXPECT_TRUE(std::get<effect::Send>(effects[0]).answer) << "PUBCOMP";
}

TEST(Client, a_repeated_refusal_of_subscriptions_is_named_once) {
  Script s({.client_id = "gw", .subscriptions = {{"a", 1}, {"b", 1}}});
  s.client.start(s.now);
  s.client.opened({}, s.now);
  s.receive(mqtt::Connack{});
  s.take();
  mqtt::Suback refusal;
  refusal.packet_id = Outbox::kPacketIdMax + 1;
  refusal.reasons = {mqtt::ReasonCode::not_authorized, mqtt::ReasonCode::success};
  for (int i = 0; i < 3; ++i) s.receive(refusal);
  EXPECT_EQ(s.client.trouble(), "subscription to a refused: not_authorized");
}

}  // namespace
}  // namespace ph::bridge
